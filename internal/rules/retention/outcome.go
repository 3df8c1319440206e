package retention

// Outcome is the part of a backup's or a mirror's job data that says whether its retention has worked.
type Outcome struct {
	Failure string `json:"retention_failure,omitempty"`
}
