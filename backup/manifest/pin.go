package manifest

import (
	"fmt"
	"regexp"
)

// Pin says that a job relies on what the folder holds: no object goes that the job may have seen.
type Pin struct {
	Format        int    `json:"format"`
	Name          string `json:"name"`    // of the file, without .json
	Why           string `json:"why"`     // for people: what runs, and where
	Backups       []ID   `json:"backups"` // that the job reads; they are not removed
	CreatedUnixMs int64  `json:"created_unix_ms"`
	ExpiresUnixMs int64  `json:"expires_unix_ms"` // the job has ended by then, or ends without a result
}

var pinPattern = regexp.MustCompile(`^[0-9A-Za-z][0-9A-Za-z._-]{0,99}$`)

func (p *Pin) check() error {
	if !pinPattern.MatchString(p.Name) {
		return fmt.Errorf("%.100q is not a valid pin name", p.Name)
	}
	if p.CreatedUnixMs <= 0 || p.ExpiresUnixMs <= p.CreatedUnixMs {
		return fmt.Errorf("invalid creation time %d or expiry time %d", p.CreatedUnixMs, p.ExpiresUnixMs)
	}
	for _, id := range p.Backups {
		if _, err := ParseID(string(id)); err != nil {
			return err
		}
	}
	return nil
}
