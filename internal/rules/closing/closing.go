// Package closing has what the leaders that close timestamps share with those who judge a link's lag.
package closing

import "time"

// StandbyEvery is the longest time between two closed timestamps of a standby's partition. That much lag is
// normal in the direction from a standby, which has no writes.
const StandbyEvery = 5 * time.Second
