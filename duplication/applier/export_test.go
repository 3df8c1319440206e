package applier

var TellCuts = tellCuts
