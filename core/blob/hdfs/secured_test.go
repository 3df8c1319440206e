package hdfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/core/blob/hdfs/sasl"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

const nameMarker, contentMarker = "marker-in-a-name", "marker-in-the-content"

// secured is a cluster with Kerberos.
type secured struct {
	*services.HDFS
	kdc *services.KDC
}

// options are those of the superuser, whose configuration directory has only the given properties.
func (h secured) options(t *testing.T, properties ...string) Options {
	opts := options(t)
	opts.URL, opts.ConfDir, opts.RetryFor = "hdfs://"+h.Address+folder(t), confDir(t, properties...), 20*time.Second
	opts.Kerberos = Kerberos{
		Principal: services.NameNodePrincipal + "@" + services.Realm, Keytab: h.kdc.Keytab, Config: h.kdc.Config,
		ServicePrincipal: services.NameNodePrincipal,
	}
	return opts
}

func mustOpen(t *testing.T, opts Options) *Store {
	t.Helper()
	s, err := Open(t.Context(), opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// tapped opens a store whose traffic is recorded.
func (h secured) tapped(t *testing.T, properties ...string) (*Store, *wiretap) {
	t.Helper()
	opts, tap := h.options(t, properties...), &wiretap{namenode: h.Address}
	opts.dialed = tap.wrap
	return mustOpen(t, opts), tap
}

// markedData is several blocks long, with the marker in each.
func markedData() []byte {
	data := blobtest.Pattern(7, 3<<20+5)
	for at := 100; at < len(data)-len(contentMarker); at += 1 << 18 {
		copy(data[at:], contentMarker)
	}
	return data
}

// roundTrip writes, lists and reads a file with both markers. No call may need a second attempt,
// except that a NameNode refuses a new block while a busy DataNode has not reported an earlier one.
func roundTrip(t *testing.T, s *Store) {
	t.Helper()
	s.opts.Logger = slog.New(logHandler{t, func(r slog.Record) {
		lateReport := false
		for a := range r.Attrs {
			lateReport = lateReport || strings.Contains(a.Value.String(), "NotReplicatedYetException")
		}
		if r.Level >= slog.LevelWarn && !lateReport {
			t.Error(r.Message)
		}
	}})
	data := markedData()
	if _, err := s.Create(t.Context(), nameMarker, blob.Bytes(data)); err != nil {
		t.Fatal(err)
	}
	if got := allNames(t, s); len(got) != 1 {
		t.Errorf("listed %q", got)
	}
	for _, r := range [][2]int{{0, len(data)}, {1, 1}, {65535, 70000}, {1<<20 - 3, 1<<20 + 7}, {len(data) - 9, 9}} {
		from, err := s.Open(t.Context(), nameMarker, int64(r[0]), int64(r[1]))
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(from)
		if err := errors.Join(err, from.Close()); err != nil || !bytes.Equal(got, data[r[0]:][:r[1]]) {
			t.Errorf("%d bytes at %d: got %d bytes that differ, %v", r[1], r[0], len(got), err)
		}
	}
}

func wantOnWire(t *testing.T, tap *wiretap, marker string, readable bool) {
	t.Helper()
	if got := tap.saw(marker); got != (sightings{readable, readable}) {
		t.Errorf("%s on the wire: %+v, want %v in both directions", marker, got, readable)
	}
}

// One cluster offers every level, so the client's configuration decides (H4).
func testProtection(t *testing.T, kdc *services.KDC) {
	const all = "authentication,integrity,privacy"
	h := secured{services.RunHDFS(t, services.HDFSOptions{KDC: kdc, Properties: map[string]string{
		rpcProtection: all, transferProtection: all, cipherSuites: "AES/CTR/NoPadding",
	}}), kdc}

	for name, c := range map[string]struct {
		rpc, transfer    string
		aes              sasl.AESUse
		names, content   bool // readable on the wire
		signedDataFrames bool
	}{
		"authentication": {rpc: "authentication", transfer: "authentication", names: true, content: true},
		"integrity":      {rpc: "integrity", transfer: "integrity", names: true, content: true, signedDataFrames: true},
		"privacy, AES":   {rpc: "privacy", transfer: "privacy", aes: sasl.AESRequired},
		"privacy, 3DES":  {rpc: "privacy", transfer: "privacy", aes: sasl.AESNever, signedDataFrames: true},
		"lists":          {rpc: all, transfer: all},
		"calls only":     {transfer: "authentication", content: true},
	} {
		t.Run(name, func(t *testing.T) {
			s, tap := h.tapped(t, rpcProtection, c.rpc, transferProtection, c.transfer)
			s.opts.protection.transfer.AES = c.aes
			roundTrip(t, s)
			wantOnWire(t, tap, nameMarker, c.names)
			wantOnWire(t, tap, contentMarker, c.content)
			if c.signedDataFrames {
				noticesDamage(t, s, &tap.damageDataNode)
				noticesDamage(t, s, &tap.damageNameNode)
			}
		})
	}
	private := []string{rpcProtection, "privacy", transferProtection, "privacy"}
	if testenv.Soak(false, true) { // a repetition of TestConformance
		t.Run("conformance", func(t *testing.T) {
			blobtest.Run(t, func(t *testing.T) blob.Store { return mustOpen(t, h.options(t, private...)) })
		})
	}
	t.Run("blocks are synced", func(t *testing.T) { h.testSynced(t, mustOpen(t, h.options(t, private...))) })
	t.Run("long reply", func(t *testing.T) { testLongReply(t, mustOpen(t, h.options(t, private...))) })
	t.Run("tickets expire", func(t *testing.T) { h.testExpiry(t, h.options(t, private...)) })
	t.Run("not configured", func(t *testing.T) {
		opts := h.options(t, "unrelated", "")
		opts.RetryFor = time.Millisecond
		_, err := mustOpen(t, opts).Create(t.Context(), "file", blob.Bytes([]byte("x")))
		if err == nil || !strings.Contains(err.Error(), "if it has "+transferProtection) {
			t.Errorf("got %v", err)
		}
	})
}

// noticesDamage flips a bit on the wire. It must be the signature that notices, not a CRC or a parser.
func noticesDamage(t *testing.T, s *Store, damage *atomic.Bool) {
	t.Helper()
	c, err := s.session.connect(t.Context()) // one of its own, so that the store does not retry
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	damage.Store(true)
	for err == nil && damage.Load() {
		_, err = c.ReadFile(s.path(nameMarker))
	}
	repeated := err == nil && c.broken.Load() // the library repeats a call to a NameNode on a new connection
	if !repeated && !strings.Contains(fmt.Sprint(err), "verify a protected message") {
		t.Errorf("read through a damaged connection: %v", err)
	}
}

// The flag that asks for a sync is added before the packet is encrypted.
func (h secured) testSynced(t *testing.T, s *Store) {
	syncs := func() int {
		n, err := h.Syncs(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	before := syncs()
	roundTrip(t, s)
	for deadline := time.Now().Add(30 * time.Second); syncs() < before+4; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("the DataNode synced %d times for 4 blocks", syncs()-before)
		}
	}
}

// A listing exceeds the frame size that the client announces.
func testLongReply(t *testing.T, s *Store) {
	const folders = 300
	for i := range folders {
		if err := s.client(t).Mkdir(s.path(fmt.Sprintf("%0250d", i)), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := s.client(t).ReadDir(s.path("")); err != nil || len(got) != folders {
		t.Errorf("got %d entries, %v", len(got), err)
	}
}

// A connection outlives its ticket, and the next one uses what the credential cache holds by then.
func (h secured) testExpiry(t *testing.T, opts Options) {
	cache := t.TempDir() + "/cache"
	opts.Kerberos.Keytab, opts.Kerberos.CredentialCache = "", cache
	// The KDC refuses a ticket with under 3.6 s left when it gets the request, whose times are whole seconds.
	expires := writeCredentialCache(t, cache, h.kdc, services.NameNodePrincipal, 8*time.Second)
	if time.Until(expires) > 9*time.Second {
		t.Fatalf("the KDC issued a ticket until %v", expires)
	}
	s := mustOpen(t, opts)
	<-time.After(time.Until(expires.Add(time.Second)))
	roundTrip(t, s)
	if _, err := Open(t.Context(), opts); err == nil || !strings.Contains(err.Error(), "Kerberos ticket") {
		t.Errorf("open with an expired ticket: %v", err)
	}
	writeCredentialCache(t, cache, h.kdc, services.NameNodePrincipal, time.Hour)
	s.client(t).broken.Store(true)
	if err := blobtest.Verify(t.Context(), s, nameMarker, markedData()); err != nil {
		t.Error(err)
	}
}

// The NameNode demands encryption, which the client follows without being configured for it.
func testEncryptDataTransfer(t *testing.T, kdc *services.KDC) {
	h := secured{services.RunHDFS(t, services.HDFSOptions{KDC: kdc, Properties: map[string]string{
		rpcProtection: "integrity", encryptTransfer: "true", encryptTransfer + ".algorithm": "rc4",
	}}), kdc}
	s, tap := h.tapped(t, "unrelated", "")
	roundTrip(t, s)
	wantOnWire(t, tap, contentMarker, false)
	noticesDamage(t, s, &tap.damageDataNode)

	s.opts.Logger = options(t).Logger
	for why, expires := range map[string]time.Time{"expired": time.Now(), "unknown": time.Now().Add(time.Hour)} {
		s.client(t).key = transferKey{credential: sasl.EncryptionKey(1, "pool", nil, nil, ""), expires: expires}
		if err := blobtest.Verify(t.Context(), s, nameMarker, markedData()); err != nil {
			t.Errorf("with a key that is %s: %v", why, err)
		}
	}

	h.wantRefused(t, "the server offers integrity, and privacy is required", rpcProtection, "privacy")
	h.wantRefused(t, "offers rc4, and "+cipherSuites+" requires AES", cipherSuites, "AES/CTR/NoPadding")
}

// wantRefused checks that a write fails at once, and before its content is sent.
func (h secured) wantRefused(t *testing.T, want string, properties ...string) {
	t.Helper()
	opts, tap := h.options(t, properties...), &wiretap{namenode: h.Address}
	opts.dialed = tap.wrap
	s, err := Open(t.Context(), opts)
	if err == nil {
		defer s.Close()
		_, err = s.Create(t.Context(), "refused", blob.Bytes(markedData()))
	}
	if !errors.Is(err, sasl.ErrTooWeak) || errors.Is(err, blob.ErrUnavailable) || !strings.Contains(err.Error(), want) {
		t.Errorf("%v: got %v, want %s", properties, err, want)
	}
	t.Log(err)
	wantOnWire(t, tap, contentMarker, false)
}

// No truncation of a file of keys panics, or shows up in the error.
func testDamagedSecrets(t *testing.T, kdc *services.KDC) {
	cache, damaged := t.TempDir()+"/cache", t.TempDir()+"/damaged"
	writeCredentialCache(t, cache, kdc, "backup", time.Hour)
	for file, login := range map[string]Kerberos{
		kdc.Keytab: {Keytab: damaged, Principal: "nobody@" + services.Realm, Config: kdc.Config},
		cache:      {CredentialCache: damaged, Config: kdc.Config},
	} {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, length := range []int{0, 1, 9, 50, len(content) - 20} {
			if err := os.WriteFile(damaged, content[:length:length], 0o600); err != nil {
				t.Fatal(err)
			}
			client, err := hadoop.Kerberos(login).Login()
			if err == nil {
				client.Destroy()
			} else if !strings.Contains(err.Error(), damaged) || strings.ContainsRune(err.Error(), 0) {
				t.Errorf("%d bytes of %s: %q", length, file, err)
			}
		}
	}
}
