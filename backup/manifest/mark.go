package manifest

import (
	"errors"
	"fmt"
)

// Marks names objects that a sweep is about to remove. They count as absent for whoever stores content.
type Marks struct {
	Format        int      `json:"format"`
	CreatedUnixMs int64    `json:"created_unix_ms"`
	Objects       []string `json:"objects"` // below objects/
}

// Waits names the pins that were there after the marks were: their jobs may not know of them.
type Waits struct {
	Format int      `json:"format"`
	Pins   []string `json:"pins"`
}

// Swept says that nothing is left to be removed by the marks.
type Swept struct {
	Format    int   `json:"format"`
	AtUnixMs  int64 `json:"at_unix_ms"`
	Removed   int   `json:"removed"` // objects
	Kept      int   `json:"kept"`    // objects that a backup needs after all
	FreeBytes int64 `json:"free_bytes"`
}

// Damaged says what is wrong with the object whose name the note has.
type Damaged struct {
	Format      int    `json:"format"`
	FoundUnixMs int64  `json:"found_unix_ms"`
	What        string `json:"what"`
}

func (m *Marks) check() error {
	for _, object := range m.Objects {
		if _, err := CheckObject(object); err != nil {
			return err
		}
	}
	return nil
}

func (w *Waits) check() error {
	for _, pin := range w.Pins {
		if !pinPattern.MatchString(pin) {
			return fmt.Errorf("%.100q is not a valid pin name", pin)
		}
	}
	return nil
}

func (s *Swept) check() error {
	if s.AtUnixMs <= 0 {
		return fmt.Errorf("invalid creation time %d", s.AtUnixMs)
	}
	return nil
}

func (d *Damaged) check() error {
	if d.What == "" {
		return errors.New("it does not say what is damaged")
	}
	return nil
}
