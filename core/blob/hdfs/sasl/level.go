package sasl

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Level is a quality of protection. Its value is its bit in a GSSAPI offer.
type Level byte

// The levels, weakest first.
const (
	Authentication Level = 1 // peers are identified; traffic is plain
	Integrity      Level = 2 // traffic is signed
	Privacy        Level = 4 // traffic is encrypted
)

var strongestFirst = []Level{Privacy, Integrity, Authentication}

// String returns the name that a Hadoop configuration uses.
func (l Level) String() string {
	return map[Level]string{Authentication: "authentication", Integrity: "integrity", Privacy: "privacy"}[l]
}

// qop returns the name that DIGEST-MD5 uses.
func (l Level) qop() string {
	return map[Level]string{Authentication: "auth", Integrity: "auth-int", Privacy: "auth-conf"}[l]
}

// Levels is a set of levels. As a demand, the empty set accepts any.
type Levels byte

// ParseLevels reads a list such as "integrity,privacy".
func ParseLevels(list string) (Levels, error) {
	var set Levels
	for name := range strings.SplitSeq(list, ",") {
		if name = strings.TrimSpace(name); name == "" {
			continue
		}
		i := slices.IndexFunc(strongestFirst, func(l Level) bool { return strings.EqualFold(name, l.String()) })
		if i < 0 {
			return 0, fmt.Errorf("unknown protection %q: use authentication, integrity or privacy", name)
		}
		set |= Levels(strongestFirst[i])
	}
	return set, nil
}

// Has reports whether l is in the set.
func (s Levels) Has(l Level) bool { return s&Levels(l) != 0 }

// AllowPlain reports whether traffic that is neither signed nor encrypted meets the demand.
func (s Levels) AllowPlain() bool { return s == 0 || s.Has(Authentication) }

func (s Levels) String() string {
	var names []string
	for _, l := range slices.Backward(strongestFirst) {
		if s.Has(l) {
			names = append(names, l.String())
		}
	}
	if names == nil {
		return "nothing"
	}
	return strings.Join(names, ",")
}

// ErrTooWeak means that a server does not offer the protection that the caller demands.
var ErrTooWeak = errors.New("protection is too weak")

// choose returns the strongest level that both sides list. Without one, it follows a server that
// insists on more than the weakest level demanded (S1).
func (s Levels) choose(offered Levels) (Level, error) {
	weakest := s & -s
	for _, candidates := range []Levels{offered & s, offered} {
		for _, l := range strongestFirst {
			if candidates.Has(l) && Levels(l) >= weakest {
				return l, nil
			}
		}
	}
	return 0, fmt.Errorf("%w: the server offers %s, and %s is required", ErrTooWeak, offered, s)
}
