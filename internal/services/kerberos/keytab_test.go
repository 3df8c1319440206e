package kerberos

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/types"
)

func TestUnusableKeytab(t *testing.T) {
	secret := types.EncryptionKey{KeyType: aes256, KeyValue: []byte(strings.Repeat("secret..", 4))}
	whole := keytabOf(secret, secret)
	for want, name := range map[string]string{
		"no such file":   save(t, nil) + ".missing",
		"is a directory": t.TempDir(),
		"not a keytab":   save(t, []byte("text")),
		"incomplete":     save(t, whole[:len(whole)-9]),
		"no AES key":     save(t, keytabOf(newKey(etypeID.RC4_HMAC))),
	} {
		_, err := Open(name)
		wantError(t, err, want)
		wantError(t, err, name)
		if strings.Contains(err.Error(), "secret") {
			t.Errorf("the error quotes the key (I4): %q", err)
		}
	}
}

func TestKeyRollover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old, next := newKey(aes256), newKey(aes256)
		name := save(t, keytabOf(old))
		a := must(Open(name))
		for i, phase := range []struct {
			keytab            []byte
			old, next, broken bool
		}{
			{keytab: keytabOf(old), old: true},
			{keytab: keytabOf(old, next)[:120], old: true, broken: true},
			{keytab: keytabOf(old, next), old: true, next: true},
			{keytab: keytabOf(next), next: true},
		} {
			check(os.WriteFile(name, phase.keytab, 0o600))
			time.Sleep(checkInterval)
			_, oldErr := newClient(old).authenticate(t, a)
			_, nextErr := newClient(next).authenticate(t, a)
			if (oldErr == nil) != phase.old || (nextErr == nil) != phase.next || (a.Err() != nil) != phase.broken {
				t.Fatalf("phase %d: old key: %v; next key: %v; file: %v", i, oldErr, nextErr, a.Err())
			}
		}
	})
}

func FuzzKeytab(f *testing.F) {
	f.Add(keytabOf(newKey(aes256)))
	f.Fuzz(func(t *testing.T, data []byte) { parseKeytab(data) })
}
