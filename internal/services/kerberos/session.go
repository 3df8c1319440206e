package kerberos

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/types"
)

// The flags of a wrap token (RFC 4121, section 4.2.2).
const (
	sentByAcceptor = 1
	acceptorSubkey = 4
)

// The security layer messages are one byte of layers and three of buffer size; the client's then
// names the identity that it wants to act as (RFC 4752, section 3.1).
const (
	noSecurityLayer = 1
	layerBytes      = 4
)

// session is the GSS-API context of a client whose ticket has been verified.
type session struct {
	principal string
	reply     []byte              // the AP-REP token; nil without mutual authentication
	key       types.EncryptionKey // signs the security layer messages
	keyFlag   byte                // acceptorSubkey if the server chose key

	clientSequence, serverSequence uint32
}

// prepareReply makes the AP-REP. It switches to a new key, so that a recorded exchange is useless
// even to a process whose replay cache has not seen it.
func (s *session) prepareReply(auth *types.Authenticator, ticketKey types.EncryptionKey) (err error) {
	s.key.KeyValue, s.keyFlag = random(len(s.key.KeyValue)), acceptorSubkey
	s.serverSequence = binary.BigEndian.Uint32(random(4)) >> 2 // some clients read it as signed
	s.reply, err = encodeReply(replyPart{auth.CTime.UTC(), auth.Cusec, s.key, int64(s.serverSequence)}, ticketKey)
	return err
}

func random(n int) []byte {
	b := make([]byte, n)
	rand.Read(b) // never fails
	return b
}

// offer returns the signed message that offers no security layer.
func (s *session) offer() ([]byte, error) {
	token := gssapi.WrapToken{
		Flags: sentByAcceptor | s.keyFlag, SndSeqNum: uint64(s.serverSequence),
		Payload: []byte{noSecurityLayer, 0, 0, 0},
	}
	if err := token.SetCheckSum(s.key, keyusage.GSSAPI_ACCEPTOR_SEAL); err != nil {
		return nil, fmt.Errorf("sign the security layer offer: %w", err)
	}
	token.EC = uint16(len(token.CheckSum))
	return token.Marshal()
}

// checkChoice verifies the client's answer to offer.
func (s *session) checkChoice(token []byte) error {
	choice, ok := s.unwrap(token)
	if !ok || len(choice) < layerBytes {
		return errors.New("the security layer choice is malformed or not signed with this session's key")
	}
	if choice[0] != noSecurityLayer {
		return errors.New("the client chose a SASL security layer: set its quality of protection to auth")
	}
	if actAs := string(choice[layerBytes:]); actAs != "" && !s.isOwnName(actAs) {
		return fmt.Errorf("the client asks to act as %.256q: leave its authorization ID empty", actAs)
	}
	return nil
}

// isOwnName allows for clients that send their principal without its realm or instance.
func (s *session) isOwnName(name string) bool {
	return name == s.principal || strings.HasPrefix(s.principal, name+"@") || strings.HasPrefix(s.principal, name+"/")
}

// unwrap returns the payload of the client's first wrap token, which is signed but not encrypted.
func (s *session) unwrap(data []byte) (payload []byte, ok bool) {
	var token gssapi.WrapToken
	if len(data) <= gssapi.HdrLen || token.Unmarshal(unrotate(data), false) != nil {
		return nil, false
	}
	if token.Flags != s.keyFlag || uint32(token.SndSeqNum) != s.clientSequence {
		return nil, false
	}
	ok, _ = token.Verify(s.key, keyusage.GSSAPI_INITIATOR_SEAL) // the error quotes the right checksum (I4)
	return token.Payload, ok
}

// unrotate undoes the rotation of what follows a wrap token's header (RFC 4121, section 4.2.5),
// which gokrb5 ignores.
func unrotate(token []byte) []byte {
	header, body := token[:gssapi.HdrLen], token[gssapi.HdrLen:]
	n := int(binary.BigEndian.Uint16(header[6:])) % len(body)
	return slices.Concat(header, body[n:], body[:n])
}
