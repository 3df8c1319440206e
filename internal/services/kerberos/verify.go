package kerberos

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/chksumtype"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

// maxClockSkew is the tolerance that Kerberos implementations have by default.
const maxClockSkew = 5 * time.Minute

// verify checks the client's first token (RFC 4120, section 3.2.3).
func (a *Acceptor) verify(token []byte) (*session, error) {
	req, err := parseRequest(token)
	if err != nil {
		return nil, err
	}
	keys, stale := a.current()
	ticket, err := keys.decrypt(req.Ticket)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("decrypt the ticket with %s: %w", a.file, err), stale)
	}
	principal, err := principalOf(ticket)
	if err != nil {
		return nil, err
	}
	s, err := a.admit(principal, ticket, req)
	if err != nil {
		return nil, fmt.Errorf("authenticate %s: %w", principal, err)
	}
	return s, nil
}

func (a *Acceptor) admit(principal string, ticket *messages.EncTicketPart, req *messages.APReq) (*session, error) {
	now := time.Now()
	if err := checkTicket(ticket, now); err != nil {
		return nil, err
	}
	if req.DecryptAuthenticator(ticket.Key) != nil {
		return nil, errors.New("the authenticator does not belong to the ticket: have the client get a new ticket")
	}
	auth := &req.Authenticator
	if err := checkAuthenticator(auth, ticket, now); err != nil {
		return nil, err
	}
	s := &session{principal: principal, key: ticket.Key, clientSequence: uint32(auth.SeqNumber)}
	s.serverSequence = s.clientSequence // unless an AP-REP announces another
	if len(auth.SubKey.KeyValue) > 0 {
		s.key = auth.SubKey
	}
	if !isAES(s.key.KeyType) {
		return nil, fmt.Errorf("the session key has encryption type %d: enable AES in the client's krb5.conf", s.key.KeyType)
	}
	if err := a.replays.add(principal, req.EncryptedAuthenticator.Cipher, now); err != nil {
		return nil, err
	}
	if wantsMutual(req) {
		return s, s.prepareReply(auth, ticket.Key)
	}
	return s, nil
}

// principalOf returns the client's name (I1). It refuses names that would need escaping, so that
// callers can split a principal at "/" and "@", and log it.
func principalOf(ticket *messages.EncTicketPart) (string, error) {
	name := ticket.CName.NameString
	principal := join(name, ticket.CRealm)
	if len(name) == 0 || slices.ContainsFunc(name, needsEscaping) || needsEscaping(ticket.CRealm) {
		return "", fmt.Errorf("principal %.256q has an empty part, or a separator or control character in one: "+
			"use a principal of the form name[/instance]@REALM", principal)
	}
	if slices.Equal(name, []string{"WELLKNOWN", "ANONYMOUS"}) {
		return "", errors.New("the ticket is anonymous: log in as a named principal")
	}
	return principal, nil
}

func needsEscaping(part string) bool {
	return part == "" || !utf8.ValidString(part) || strings.ContainsAny(part, `/@\`) ||
		strings.ContainsFunc(part, unicode.IsControl)
}

func checkTicket(ticket *messages.EncTicketPart, now time.Time) error {
	start := ticket.StartTime
	if start.IsZero() {
		start = ticket.AuthTime
	}
	switch {
	case now.Sub(ticket.EndTime) > maxClockSkew:
		return fmt.Errorf("the ticket expired at %s: have the client log in again", stamp(ticket.EndTime))
	case start.Sub(now) > maxClockSkew:
		return fmt.Errorf("the ticket is not valid before %s: synchronize the clocks of this node and the KDC", stamp(start))
	case ticket.Flags.At(flags.Invalid) == 1:
		return errors.New("the ticket is postdated and not validated: run `kinit -v` on the client")
	case len(ticket.Transited.Contents) > 0 && ticket.Flags.At(flags.TransitedPolicyChecked) == 0:
		return errors.New("the KDC has not checked the realms that the ticket passed through: configure its capaths")
	}
	return nil
}

func checkAuthenticator(auth *types.Authenticator, ticket *messages.EncTicketPart, now time.Time) error {
	if !slices.Equal(auth.CName.NameString, ticket.CName.NameString) || auth.CRealm != ticket.CRealm {
		return fmt.Errorf("the client claims to be %.256q, which is not the principal of its ticket",
			join(auth.CName.NameString, auth.CRealm))
	}
	if skew := now.Sub(auth.CTime).Abs(); skew > maxClockSkew {
		return fmt.Errorf("the clocks of the client and this node differ by %s, more than %s: synchronize them",
			skew.Round(time.Second), maxClockSkew)
	}
	if auth.Cksum.CksumType != chksumtype.GSSAPI || len(auth.Cksum.Checksum) < gssFlagsOffset+4 {
		return errors.New("the authenticator has no GSSAPI checksum: use a SASL GSSAPI client")
	}
	return nil
}

// gssFlagsOffset locates the context flags in the authenticator's checksum (RFC 4121, section 4.1.1).
const gssFlagsOffset = 20

// wantsMutual reads the flag in the authenticator. Its copy in the AP options is not protected, so
// clearing that one must not spare a replay the server's fresh key.
func wantsMutual(req *messages.APReq) bool {
	contextFlags := binary.LittleEndian.Uint32(req.Authenticator.Cksum.Checksum[gssFlagsOffset:])
	return contextFlags&gssapi.ContextFlagMutual != 0 || req.APOptions.At(flags.APOptionMutualRequired) == 1
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }
