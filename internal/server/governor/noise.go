package governor

import (
	"math"
	"time"
)

// An alarm is a window in which a source asks for slower work. Each alarm halves the speed, so a disk
// that stalls every few seconds by itself would keep a long job at the floor for no gain.
const (
	// Alarms are noise once the speed has been at most calmSpeed for calmAfter.
	calmSpeed = 1.5 * Floor
	calmAfter = 3 * time.Second
	// noiseMemory is the time constant of the estimate, which is drawn towards zero by noisePrior
	// windows without an alarm.
	noiseMemory = 10 * time.Minute
	noisePrior  = 100
	// noiseTolerance times the noise is the rate of alarms at which the least speed stays the same.
	noiseTolerance = 2
	// leastStep is the factor by which one alarm changes the least speed.
	leastStep = 1.02
	// leadSteps come before the least speed leaves the floor, where a baseline learns a lasting change.
	leadSteps = 50
)

// noise estimates the rate of alarms that background work does not cause.
type noise struct {
	calm            time.Duration
	alarms, windows float64
	steps           float64 // alarms that the present job was allowed and has not caused
}

// maxSteps bring the least speed to 1.
var maxSteps = leadSteps + math.Log(1/Floor)/math.Log(leastStep)

// least is the speed below which an alarm does not slow work.
func (n *noise) least() float64 { return Floor * math.Pow(leastStep, max(n.steps-leadSteps, 0)) }

// observe takes in a window that ran at a speed.
func (n *noise) observe(r *reading, v verdict, speed float64) {
	n.calm += r.elapsed
	if speed > calmSpeed {
		n.calm = 0
	}
	keep := decay(r.elapsed, noiseMemory)
	n.alarms, n.windows = keep*n.alarms, keep*n.windows
	if v == idle || v == relearn {
		return
	}
	alarms := 0.0
	if v == slower {
		alarms = 1
	}
	if n.calm > calmAfter {
		n.alarms, n.windows = n.alarms+alarms, n.windows+1
	}
	steps := noiseTolerance*n.alarms/(n.windows+noisePrior) - alarms
	if r.cpu > maxCPU {
		steps = -1
	}
	n.steps = min(max(n.steps+steps, 0), maxSteps)
}
