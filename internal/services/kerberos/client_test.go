package kerberos

import (
	"encoding/asn1"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/chksumtype"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/wire"
)

const (
	realm   = "EXAMPLE.COM"
	service = "pegasus/localhost"
	alice   = "alice/app@" + realm
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), part) {
		t.Fatalf("got error %v, want one with %q", err, part)
	}
}

func newKey(encryptionType int32) types.EncryptionKey {
	size := 16
	if encryptionType == etypeID.AES256_CTS_HMAC_SHA1_96 || encryptionType == etypeID.AES256_CTS_HMAC_SHA384_192 {
		size = 32
	}
	return types.EncryptionKey{KeyType: encryptionType, KeyValue: random(size)}
}

// keytabOf returns a keytab with these keys as versions 1, 2, ... of the service's key.
func keytabOf(keys ...types.EncryptionKey) []byte {
	table := keytab.New()
	for i, key := range keys {
		check(table.AddEntry(service, realm, "replaced below", time.Now(), uint8(i+1), etypeID.RC4_HMAC))
		table.Entries[i].Key = key
	}
	return must(table.Marshal())
}

func save(t testing.TB, data []byte) string {
	name := filepath.Join(t.TempDir(), "service.keytab")
	check(os.WriteFile(name, data, 0o600))
	return name
}

// client plays both the KDC and the client. Tests change its fields to produce bad input.
// test/security has the tests with an independent implementation of both.
type client struct {
	service    string
	serviceKey types.EncryptionKey
	ticket     messages.EncTicketPart
	auth       types.Authenticator
	authKey    types.EncryptionKey // encrypts auth
	choice     []byte
	editWrap   func(*gssapi.WrapToken) // before it is signed
	editBytes  func([]byte) []byte     // the encoded wrap token
	editReq    func(*messages.APReq)
}

func newClient(serviceKey types.EncryptionKey) *client {
	now, name, key := time.Now().UTC(), types.NewPrincipalName(1, "alice/app"), newKey(serviceKey.KeyType)
	return &client{
		service: service, serviceKey: serviceKey, authKey: key, choice: []byte{noSecurityLayer, 1, 0, 0},
		ticket: messages.EncTicketPart{
			Flags: types.NewKrbFlags(), Key: key, CRealm: realm, CName: name, AuthTime: now, EndTime: now.Add(time.Hour),
		},
		auth: types.Authenticator{
			AVNO: 5, CRealm: realm, CName: name, CTime: now, Cusec: 7, SeqNumber: 1<<31 + 5, SubKey: newKey(key.KeyType),
			Cksum: types.Checksum{CksumType: chksumtype.GSSAPI, Checksum: append([]byte{16}, make([]byte, 23)...)},
		},
		editWrap: func(*gssapi.WrapToken) {}, editBytes: slices.Clone[[]byte], editReq: func(*messages.APReq) {},
	}
}

func (c *client) askMutual() { c.auth.Cksum.Checksum[gssFlagsOffset] |= gssapi.ContextFlagMutual }
func (c *client) rename(name ...string) {
	c.ticket.CName.NameString, c.auth.CName.NameString = name, name
}

// request returns the first token.
func (c *client) request() []byte {
	// encoding/asn1 writes other string types than a KDC does, which gokrb5 accepts.
	t := c.ticket
	plain := must(asn1.MarshalWithParams(struct {
		Flags     asn1.BitString             `asn1:"explicit,tag:0"`
		Key       types.EncryptionKey        `asn1:"explicit,tag:1"`
		Realm     string                     `asn1:"explicit,tag:2"`
		Name      types.PrincipalName        `asn1:"explicit,tag:3"`
		Transited messages.TransitedEncoding `asn1:"explicit,tag:4"`
		Start     time.Time                  `asn1:"generalized,explicit,tag:5"`
		End       time.Time                  `asn1:"generalized,explicit,tag:7"`
	}{asn1.BitString(t.Flags), t.Key, t.CRealm, t.CName, t.Transited, t.AuthTime, t.EndTime}, "application,explicit,tag:3"))
	ticket := messages.Ticket{
		TktVNO: 5, Realm: realm, SName: types.NewPrincipalName(1, c.service),
		EncPart: must(crypto.GetEncryptedData(plain, c.serviceKey, keyusage.KDC_REP_TICKET, 1)),
	}
	req := must(messages.NewAPReq(ticket, c.authKey, c.auth))
	c.editReq(&req)
	return must(frame(requestPrefix, must(req.Marshal())))
}

// begin returns a negotiation that waits for the first token.
func begin(a *Acceptor) *Negotiation {
	n := a.Begin()
	n.Step(&wire.NegotiationMessage{Status: wire.NegotiationListMechanisms})
	n.Step(&wire.NegotiationMessage{Status: wire.NegotiationSelectMechanisms, Msg: []byte(mechanism)})
	return n
}

// step sends one message and checks what Step promises about any result.
func step(t *testing.T, n *Negotiation, status wire.NegotiationStatus, msg []byte) ([]byte, string, error) {
	t.Helper()
	out, principal, err := n.Step(&wire.NegotiationMessage{Status: status, Msg: msg})
	if (err != nil) != (out.Status == wire.NegotiationAuthFail) || err != nil && len(out.Msg) > 0 ||
		(principal != "") != (out.Status == wire.NegotiationSucc) {
		t.Fatalf("inconsistent result: %+v, principal %q, error %v", out, principal, err)
	}
	return out.Msg, principal, err
}

func (c *client) authenticate(t *testing.T, a *Acceptor) (string, error) {
	t.Helper()
	n := begin(a)
	challenge, _, err := step(t, n, wire.NegotiationInitiate, c.request())
	if err != nil {
		return "", err
	}
	key, flags, sequence := c.auth.SubKey, byte(0), c.auth.SeqNumber
	if key.KeyValue == nil {
		key = c.ticket.Key
	}
	if binary.LittleEndian.Uint32(c.auth.Cksum.Checksum[gssFlagsOffset:])&gssapi.ContextFlagMutual != 0 {
		part := c.readReply(t, challenge)
		key, flags, sequence = part.Subkey, acceptorSubkey, part.SequenceNumber
		challenge, _, _ = step(t, n, wire.NegotiationChallengeResp, nil)
	}
	var offer gssapi.WrapToken
	check(offer.Unmarshal(challenge, true))
	must(offer.Verify(key, keyusage.GSSAPI_ACCEPTOR_SEAL))
	if string(offer.Payload) != "\x01\x00\x00\x00" || offer.SndSeqNum != uint64(sequence) {
		t.Fatalf("got offer %+v, want sequence number %d", offer, sequence)
	}
	choice := gssapi.WrapToken{Flags: flags, EC: offer.EC, SndSeqNum: uint64(c.auth.SeqNumber), Payload: c.choice}
	c.editWrap(&choice)
	check(choice.SetCheckSum(key, keyusage.GSSAPI_INITIATOR_SEAL))
	_, principal, err := step(t, n, wire.NegotiationChallengeResp, c.editBytes(must(choice.Marshal())))
	_, _, again := step(t, n, wire.NegotiationChallengeResp, must(choice.Marshal()))
	wantError(t, again, "is over")
	return principal, err
}

func (c *client) readReply(t *testing.T, token []byte) (part messages.EncAPRepPart) {
	var outer asn1.RawValue
	var reply messages.APRep
	must(asn1.Unmarshal(token, &outer))
	check(reply.Unmarshal(outer.Bytes[len(replyPrefix):]))
	check(part.Unmarshal(must(crypto.DecryptEncPart(reply.EncPart, c.ticket.Key, keyusage.AP_REP_ENCPART))))
	if part.CTime.Unix() != c.auth.CTime.Unix() || part.Cusec != c.auth.Cusec ||
		slices.Equal(part.Subkey.KeyValue, c.auth.SubKey.KeyValue) {
		t.Fatalf("the AP-REP %+v has another time than the authenticator, or no new key", part)
	}
	return part
}
