package kerberos

import (
	"slices"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/pegasuskv/pegasus/core/wire"
)

const aes256 = etypeID.AES256_CTS_HMAC_SHA1_96

func TestAccepted(t *testing.T) {
	variants := map[string]func(*client){
		"plain":                func(*client) {},
		"mutual":               (*client).askMutual,
		"no subkey":            func(c *client) { c.auth.SubKey = types.EncryptionKey{} },
		"slow clock":           func(c *client) { c.auth.CTime = c.auth.CTime.Add(-4 * time.Minute) },
		"acts as itself":       func(c *client) { c.choice = append(c.choice, alice...) },
		"acts as a short name": func(c *client) { c.choice = append(c.choice, "alice"...) },
		"checked transit": func(c *client) {
			c.ticket.Transited.Contents = []byte("OTHER")
			types.SetFlag(&c.ticket.Flags, flags.TransitedPolicyChecked)
		},
		"rotated wrap token": func(c *client) {
			c.editWrap = func(w *gssapi.WrapToken) { w.RRC = 12 }
			c.editBytes = func(b []byte) []byte { return slices.Concat(b[:16], b[len(b)-12:], b[16:len(b)-12]) }
		},
	}
	for _, encryptionType := range []int32{
		etypeID.AES128_CTS_HMAC_SHA1_96, aes256, etypeID.AES128_CTS_HMAC_SHA256_128, etypeID.AES256_CTS_HMAC_SHA384_192,
	} {
		key := newKey(encryptionType)
		a := must(Open(save(t, keytabOf(key))))
		for name, edit := range variants {
			c := newClient(key)
			edit(c)
			if got, err := c.authenticate(t, a); got != alice {
				t.Errorf("%s, encryption type %d: got %q, error %v", name, encryptionType, got, err)
			}
		}
	}
}

func TestRefused(t *testing.T) {
	key := newKey(aes256)
	a := must(Open(save(t, keytabOf(key))))
	shift := func(at *time.Time, minutes time.Duration) { *at = at.Add(minutes * time.Minute) }
	for name, tc := range map[string]struct {
		want string
		edit func(*client)
	}{
		"wrong service key": {"install the current keytab", func(c *client) { c.serviceKey = newKey(aes256) }},
		"other service":     {"has keys for pegasus/localhost@", func(c *client) { c.service = "hdfs/localhost" }},
		"RC4 ticket":        {"enable AES", func(c *client) { c.serviceKey = newKey(etypeID.RC4_HMAC) }},
		"RC4 subkey":        {"enable AES", func(c *client) { c.auth.SubKey = newKey(etypeID.RC4_HMAC) }},
		"short subkey":      {"sign the security layer", func(c *client) { c.auth.SubKey.KeyValue = []byte{1} }},
		"expired":           {"expired", func(c *client) { shift(&c.ticket.EndTime, -66) }},
		"future ticket":     {"not valid before", func(c *client) { shift(&c.ticket.AuthTime, 6) }},
		"postdated":         {"postdated", func(c *client) { types.SetFlag(&c.ticket.Flags, flags.Invalid) }},
		"unchecked transit": {"capaths", func(c *client) { c.ticket.Transited.Contents = []byte("OTHER") }},
		"slow clock":        {"clocks", func(c *client) { shift(&c.auth.CTime, -6) }},
		"fast clock":        {"clocks", func(c *client) { shift(&c.auth.CTime, 6) }},
		"stolen ticket":     {"does not belong", func(c *client) { c.authKey = newKey(aes256) }},
		"claims a name":     {"claims to be", func(c *client) { c.auth.CName.NameString = []string{"admin"} }},
		"claims a realm":    {"claims to be", func(c *client) { c.ticket.CRealm = "OTHER.COM" }},
		"@ in the name":     {"separator", func(c *client) { c.rename("admin@" + realm) }},
		"/ in the name":     {"separator", func(c *client) { c.rename("alice/app") }},
		"newline in a name": {"separator", func(c *client) { c.rename("a\nb") }},
		"no name":           {"empty part", func(c *client) { c.rename() }},
		"anonymous":         {"anonymous", func(c *client) { c.rename("WELLKNOWN", "ANONYMOUS") }},
		"not GSSAPI":        {"no GSSAPI checksum", func(c *client) { c.auth.Cksum.CksumType = 1 }},
		"wants privacy":     {"quality of protection", func(c *client) { c.choice[0] = 4 }},
		"acts as another":   {"act as", func(c *client) { c.choice = append(c.choice, "ali"...) }},
		"short choice":      {"choice is malformed", func(c *client) { c.choice = c.choice[:1] }},
		"wrong sequence":    {"not signed", func(c *client) { c.editWrap = func(w *gssapi.WrapToken) { w.SndSeqNum++ } }},
		"reflected":         {"not signed", func(c *client) { c.editWrap = func(w *gssapi.WrapToken) { w.Flags = 1 } }},
		"altered choice":    {"not signed", func(c *client) { c.editBytes = func(b []byte) []byte { b[18]++; return b } }},
		"gokrb5 panics": {"malformed", func(c *client) {
			c.editReq = func(r *messages.APReq) { r.Ticket.EncPart.Cipher = []byte{1} }
		}},
		// gokrb5 decodes an EncTicketPart that follows the ciphertext as if it had been decrypted (I1).
		"ticket in the clear": {"install the current keytab", func(c *client) {
			c.serviceKey = newKey(aes256)
			c.editReq = func(r *messages.APReq) { r.Ticket.DecryptedEncPart = c.ticket }
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClient(key)
			tc.edit(c)
			_, err := c.authenticate(t, a)
			wantError(t, err, tc.want)
		})
	}
}

func TestProtocolViolations(t *testing.T) {
	key := newKey(aes256)
	a := must(Open(save(t, keytabOf(key))))
	refused := func(n *Negotiation, status wire.NegotiationStatus, msg []byte, want string) {
		t.Helper()
		_, _, err := step(t, n, status, msg)
		wantError(t, err, want)
		_, _, err = step(t, n, wire.NegotiationInitiate, newClient(key).request())
		wantError(t, err, "is over")
	}
	refused(a.Begin(), wire.NegotiationSucc, nil, "instead of")
	refused(begin(a), wire.NegotiationListMechanisms, nil, "instead of")
	refused(begin(a), wire.NegotiationChallengeResp, nil, "instead of")
	refused(begin(a), wire.NegotiationInitiate, nil, "malformed")
	refused(begin(a), wire.NegotiationInitiate, make([]byte, MaxTokenBytes+1), "more than")

	n := a.Begin()
	step(t, n, wire.NegotiationListMechanisms, nil)
	refused(n, wire.NegotiationSelectMechanisms, []byte("PLAIN"), "not supported")

	n, c := begin(a), newClient(key)
	c.askMutual()
	step(t, n, wire.NegotiationInitiate, c.request())
	refused(n, wire.NegotiationChallengeResp, []byte{1}, "malformed")
}

// FuzzStep checks I3, and that nobody authenticates without a key. With verified set, a valid
// request comes first, so that the input reaches the decoder of the last message.
func FuzzStep(f *testing.F) {
	key := types.EncryptionKey{KeyType: aes256, KeyValue: make([]byte, 32)} // the same in all workers
	name := save(f, keytabOf(key))
	f.Add(false, newClient(key).request())
	f.Add(true, must(must(gssapi.NewInitiatorWrapToken([]byte{1, 0, 0, 0}, key)).Marshal()))
	f.Fuzz(func(t *testing.T, verified bool, token []byte) {
		n, first := begin(must(Open(name))), token
		if verified {
			first = newClient(key).request()
		}
		step(t, n, wire.NegotiationInitiate, first)
		if _, principal, _ := step(t, n, wire.NegotiationChallengeResp, token); principal != "" {
			t.Fatalf("authenticated as %s", principal)
		}
	})
}
