package cli

// For the external tests.
var (
	MayBeEmpty     = mayBeEmpty
	AcceptsEmpty   = acceptsEmpty
	MakeRegular    = makeRegular
	HiddenCommands = hiddenCommands
	Walk           = walk
)
