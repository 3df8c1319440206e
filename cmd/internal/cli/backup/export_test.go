package backup

// For the external tests.
var (
	DiffTable = diffTable
	VerifyOne = verifyOne
)

type Verdict = backupVerdict
