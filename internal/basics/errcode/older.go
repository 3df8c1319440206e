package errcode

import (
	"cmp"
	"strings"
)

// Releases up to 0.3.0 send and store only texts. This file alone reads them. Its phrases are those
// releases', and stay as they are when a message is reworded.

type phrase struct {
	text string
	code Code
}

// In both lists the first match counts.
var (
	olderErrors = []phrase{
		{"the topic no longer matches the table", TopicDiverged},
		{"the base backup cannot be used", BaseDamaged},
		{"it is not the backup folder that was there before", NotMounted},
		{"the folder belongs to another cluster", ForeignFolder},
		{"no space is left, or a quota is reached", StorageFull},
		{"no such bucket", NoBucket},
		{"permission denied: this cluster has no link ", NoLink},
		{"permission denied", PermissionDenied},
		{"unsupported operation", Unsupported},
		{" run pegasus link resync ", TopicReplaced},
		{"no such kind of job", UnknownJobKind},
		{"its job was restarted", JobRestarted},
	}
	olderSyncErrors = []phrase{
		{"is never sent in plaintext", TokenPlaintext},
		{"the token", TokenRefused},
		{"is ahead of this node's clock", ClockAhead},
		{"free space to save rows", NoRoomToSave},
		{"on_existing", ExistingRows},
		{"apply the link", LinkOutdated},
		{"is being split", Splitting},
		{"is about to split", Splitting},
		{"has not split yet", Splitting},
		{"since a split", Splitting},
	}
)

func find(phrases []phrase, text string) Code {
	for _, p := range phrases {
		if strings.Contains(text, p.text) {
			return p.code
		}
	}
	return ""
}

// OfOlder returns the code of a message that came without one, or "".
func OfOlder(text string) Code { return find(olderErrors, text) }

// ForOlder returns a text from which OfOlder gets the code of err, however that is worded. It is for
// stored formats that have no room for a code.
func ForOlder(err error) string {
	for _, p := range olderErrors {
		if p.code == Of(err) && OfOlder(err.Error()) != p.code {
			return p.text + ": " + err.Error()
		}
	}
	return err.Error()
}

var olderConditions = map[string]Code{
	"its disk is full": DiskFull,
	"not created yet":  NotCreated,
	"its replica has not applied the last membership change": OldMembership,

	"before pegasus cluster upgrade finalize, a resync drops the deletes that are not published yet, and no later one makes up for that": NotFinalized,
}

// OfCondition returns the code that came with the condition of a node, replica or feed, or else that of its text.
func OfCondition(sent Code, text string) Code { return cmp.Or(sent, olderConditions[text]) }

// OfOlderSync returns the code of the failed sync that a link report describes, or "" if it describes none.
func OfOlderSync(why string) Code {
	if _, cause, fails := strings.Cut(why, "; the seed fails: "); fails {
		return cmp.Or(find(olderSyncErrors, cause), Other)
	}
	return ""
}

// CutOlderRetry splits the status of a job from the error that the job is retrying, which may be "".
func CutOlderRetry(why string) (status, retried string) {
	status, retried, _ = strings.Cut(why, "; retrying after: ")
	return status, retried
}

// OlderMirrorAway returns why the status of a mirror job says that its folders cannot be opened, or "".
func OlderMirrorAway(why string) string {
	status, _ := CutOlderRetry(why)
	if cause, away := strings.CutPrefix(status, "waiting for the folders: "); away {
		return cause
	}
	return ""
}

// OlderMirrorProblem reports whether a problem of a table is about its mirror in a folder.
func OlderMirrorProblem(what, folder string) bool {
	return strings.HasPrefix(what, "its mirror in "+folder+" ")
}

// OlderDiskFull reports whether the event of an impaired node blames a full disk.
func OlderDiskFull(what string) bool { return strings.HasSuffix(what, "its disk is full") }

// OlderRevokedToken returns the id of the token whose revocation an event describes, or "".
func OlderRevokedToken(what string) (id string) {
	if rest, is := strings.CutPrefix(what, "revoked: token "); is {
		id, _, _ = strings.Cut(rest, " ")
	}
	return id
}
