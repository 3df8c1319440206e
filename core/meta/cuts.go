package meta

import (
	"time"
)

// minCutEvery is the shortest allowed interval between consistent cuts of a table.
const minCutEvery = 100 * time.Millisecond

const cutsBadly = "cut_every_ms must be at least 100, or 0 for no consistent cuts"

func cutsWell(everyMS int64) bool { return everyMS == 0 || everyMS >= minCutEvery.Milliseconds() }
