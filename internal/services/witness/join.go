package witness

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// Join is what an operator needs to have clusters join a witness.
type Join struct {
	Pin     string // of the witness's CA
	Secret  string
	Address string // host:port
}

// WhereIsJoin is the remedy for a wrong join string.
const WhereIsJoin = "copy the current one from the file " + JoinFile + " in the witness's data directory"

var joinText = regexp.MustCompile(`^pgw_([0-9a-f]{64})\.([A-Z2-7]{26,})@(\S+:\d+)$`)

// ParseJoin reads a join string. Its error does not repeat the text, which may have the secret.
func ParseJoin(text string) (Join, error) {
	m := joinText.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return Join{}, errors.New("want the join string of a witness, pgw_...@HOST:PORT, or a readable file with it: " +
			"start pegasus witness with --advertise, and " + WhereIsJoin)
	}
	return Join{m[1], m[2], m[3]}, nil
}

// Text returns the join string.
func (j Join) Text() string { return "pgw_" + j.Pin + "." + j.Secret + "@" + j.Address }

// Pin identifies a CA.
func Pin(ca *x509.Certificate) string { return fmt.Sprintf("%x", sha256.Sum256(ca.Raw)) }
