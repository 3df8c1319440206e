package counter

import (
	"encoding/json"
	"errors"
	"maps"
	"math/big"
	"strconv"
	"strings"
)

// The kinds of row. Increments and decrements have separate shares, so that every share only grows
// and the larger of two copies is the later one.
const (
	plus  = "+"
	minus = "-"
	reset = "="
)

// state is the rows of one counter. Shares are named by their kind and the name that the site gave.
type state struct {
	shares map[string]int64
	seen   map[string]int64  // the largest copy of each share in any reset
	resets map[string][]byte // by the name of the site's share
}

func newState() *state {
	return &state{shares: map[string]int64{}, seen: map[string]int64{}, resets: map[string][]byte{}}
}

func (s *state) add(name string, value []byte) (err error) {
	if strings.HasPrefix(name, plus) || strings.HasPrefix(name, minus) {
		s.shares[name], err = strconv.ParseInt(string(value), 10, 64)
		return err
	}
	site, ok := strings.CutPrefix(name, reset)
	if !ok {
		return errors.New("it is neither a share nor a reset")
	}
	var copies map[string]int64
	err = json.Unmarshal(value, &copies)
	for share, n := range copies {
		s.seen[share] = max(s.seen[share], n)
	}
	s.resets[site] = value
	return err
}

// sum adds what each share has gained since a reset saw it. A reset from a third site may arrive
// before the increments that it saw.
func (s *state) sum() (_ int64, fits bool) {
	var sum big.Int
	for name, n := range s.shares {
		gained := max(0, n-s.seen[name])
		if strings.HasPrefix(name, minus) {
			gained = -gained
		}
		sum.Add(&sum, big.NewInt(gained))
	}
	return sum.Int64(), sum.IsInt64()
}

// copies returns the value of a new reset. It includes those of all earlier ones.
func (s *state) copies() []byte {
	all := maps.Clone(s.seen)
	for name, n := range s.shares {
		all[name] = max(all[name], n)
	}
	text, _ := json.Marshal(all) // strings and integers
	return text
}

// earlierResets returns the resets that the site of a share has written under its former names.
func (s *state) earlierResets(share string) (names []string) {
	cluster, _, _ := strings.Cut(share, ".")
	for name := range s.resets {
		if name != share && strings.HasPrefix(name, cluster+".") {
			names = append(names, name)
		}
	}
	return names
}
