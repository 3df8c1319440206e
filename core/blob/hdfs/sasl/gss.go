package sasl

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	krb "github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/crypto/etype"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/spnego"
	"github.com/jcmturner/gokrb5/v8/types"
)

// Flags of a wrap token.
const (
	flagFromAcceptor = 1
	flagSealed       = 2
)

var (
	errChecksum = errors.New("wrong checksum")
	errSequence = errors.New("wrong sequence number")
)

// gssLayer is a Kerberos security context. It makes and verifies the wrap tokens of RFC 4121.
type gssLayer struct {
	key      types.EncryptionKey
	etype    etype.EType
	sealed   bool // tokens are encrypted, and not only signed
	acceptor bool // this is the server's end, which only tests play

	sendSequence    uint64
	receiveSequence uint64
	received        bool // the peer chooses its first sequence number
}

// initiate gets a ticket for a service, and returns the token that presents it. The context has a key
// of its own: with the ticket's key, a recording of one connection could be replayed on the next.
// A token that verifies under that key also proves that the server could read the ticket.
func initiate(client *krb.Client, service string) (*gssLayer, []byte, error) {
	ticket, key, err := client.GetServiceTicket(service)
	if err != nil {
		return nil, nil, fmt.Errorf("get a Kerberos ticket for %s: %w", service, err)
	}
	switch key.KeyType {
	case etypeID.AES128_CTS_HMAC_SHA1_96, etypeID.AES256_CTS_HMAC_SHA1_96,
		etypeID.AES128_CTS_HMAC_SHA256_128, etypeID.AES256_CTS_HMAC_SHA384_192:
	default:
		return nil, nil, fmt.Errorf("the Kerberos ticket for %s has encryption type %d: enable AES for that principal",
			service, key.KeyType)
	}
	kind, err := crypto.GetEtype(key.KeyType)
	if err != nil {
		return nil, nil, err
	}
	flags := []int{gssapi.ContextFlagInteg, gssapi.ContextFlagConf, gssapi.ContextFlagReplay, gssapi.ContextFlagSequence}
	token, err := spnego.NewKRB5TokenAPREQ(client, ticket, key, flags, nil)
	if err != nil {
		return nil, nil, err
	}
	// gokrb5 has no option for a subkey, so its authenticator is amended and encrypted again.
	if err := token.APReq.DecryptAuthenticator(key); err != nil {
		return nil, nil, err
	}
	proof := token.APReq.Authenticator
	if err := proof.GenerateSeqNumberAndSubKey(key.KeyType, len(key.KeyValue)); err != nil {
		return nil, nil, err
	}
	proof.SeqNumber &= 1<<30 - 1 // implementations disagree about the sign of larger ones
	if token.APReq, err = messages.NewAPReq(ticket, key, proof); err != nil {
		return nil, nil, err
	}
	encoded, err := token.Marshal()
	return &gssLayer{key: proof.SubKey, etype: kind, sendSequence: uint64(proof.SeqNumber)}, encoded, err
}

// direction returns the flags and the key usage of the tokens that one end sends.
func (g *gssLayer) direction(fromAcceptor bool) (flags byte, usage uint32) {
	if g.sealed {
		flags = flagSealed
	}
	if fromAcceptor {
		return flags | flagFromAcceptor, keyusage.GSSAPI_ACCEPTOR_SEAL
	}
	return flags, keyusage.GSSAPI_INITIATOR_SEAL
}

// tokenHeader is the header as checksums cover it: with a rotation of zero.
func tokenHeader(flags byte, extra int, sequence uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{5, 4, flags, 0xff, byte(extra >> 8), byte(extra), 0, 0}, sequence)
}

func (g *gssLayer) wrap(frame, content []byte) ([]byte, error) {
	flags, usage := g.direction(g.acceptor)
	sequence := g.sendSequence
	g.sendSequence++
	header := tokenHeader(flags, 0, sequence)
	covered := slices.Concat(content, header)
	if g.sealed {
		_, encrypted, err := g.etype.EncryptMessage(g.key.KeyValue, covered, usage)
		return append(append(frame, header...), encrypted...), err
	}
	sum, err := g.etype.GetChecksumHash(g.key.KeyValue, covered, usage)
	frame = append(frame, tokenHeader(flags, len(sum), sequence)...)
	return append(append(frame, content...), sum...), err
}

func (g *gssLayer) unwrap(token []byte) (content []byte, err error) {
	flags, usage := g.direction(!g.acceptor)
	if len(token) <= gssapi.HdrLen || !bytes.HasPrefix(token, []byte{5, 4, flags, 0xff}) {
		return nil, fmt.Errorf("%w: not a Kerberos token with the agreed protection", errMalformed)
	}
	extra, rotation := int(binary.BigEndian.Uint16(token[4:])), int(binary.BigEndian.Uint16(token[6:]))
	sequence, body := binary.BigEndian.Uint64(token[8:]), token[gssapi.HdrLen:]
	rotation %= len(body)
	if rotation > 0 {
		body = slices.Concat(body[rotation:], body[:rotation])
	}
	if g.sealed {
		content, err = g.decrypt(body, tokenHeader(flags, extra, sequence), extra, usage)
	} else {
		content, err = g.verify(body, tokenHeader(flags, 0, sequence), extra, usage)
	}
	if err != nil {
		return nil, err
	}
	if g.received && sequence != g.receiveSequence {
		return nil, errSequence
	}
	g.received, g.receiveSequence = true, sequence+1
	return content, nil
}

// decrypt opens a body that holds the content, filler and a copy of the header.
func (g *gssLayer) decrypt(body, header []byte, fillerBytes int, usage uint32) ([]byte, error) {
	trailerBytes := fillerBytes + len(header)
	// gokrb5 panics on a body that is too short.
	if len(body) < g.etype.GetConfounderByteSize()+trailerBytes+g.etype.GetHMACBitLength()/8 {
		return nil, errMalformed
	}
	plain, err := g.etype.DecryptMessage(g.key.KeyValue, body, usage)
	if err != nil || len(plain) < trailerBytes || !bytes.HasSuffix(plain, header) {
		return nil, errChecksum
	}
	return plain[:len(plain)-trailerBytes], nil
}

// verify checks a body that holds the content and its checksum.
func (g *gssLayer) verify(body, header []byte, sumBytes int, usage uint32) ([]byte, error) {
	if sumBytes != g.etype.GetHMACBitLength()/8 || len(body) < sumBytes {
		return nil, errMalformed
	}
	content, sum := body[:len(body)-sumBytes], body[len(body)-sumBytes:]
	if !g.etype.VerifyChecksum(g.key.KeyValue, slices.Concat(content, header), sum, usage) {
		return nil, errChecksum
	}
	return content, nil
}
