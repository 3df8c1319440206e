package store

import (
	"bytes"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/tink-crypto/tink-go/v2/streamingaead/subtle"

	"github.com/pegasuskv/pegasus/backup/manifest"
)

// Scheme is how objects and inline contents are encrypted: Tink's streaming AEAD of that name.
const Scheme = "AES256-GCM-HKDF-1MB"

const (
	secretBytes  = 32
	segmentBytes = 1 << 20
	headerBytes  = 1 + secretBytes + subtle.AESGCMHKDFNoncePrefixSizeInBytes
	tagBytes     = subtle.AESGCMHKDFTagSizeInBytes
)

// ErrNoKey: the backup is encrypted, and its key was not given.
var ErrNoKey = errors.New("the backup is encrypted, and the key is missing or wrong")

// Key encrypts what a backup holds: the rows, and not the names and numbers of its manifest. Nil
// encrypts nothing. A key from ReadKeyRing also decrypts what its other keys have encrypted. It is
// safe for concurrent use.
type Key struct {
	id      string // "" in a ring that only decrypts
	content *subtle.AESGCMHKDF
	secret  []byte // of content
	names   []byte
	signs   []byte
	strict  bool // see RequiringAuthentication
	others  []*Key
}

// NewKeyText returns the content of a new key file.
func NewKeyText() string {
	secret := make([]byte, secretBytes)
	_, _ = rand.Read(secret)
	return hex.EncodeToString(secret) + "\n"
}

// ReadKey reads a key file: 64 hex digits. "" is no key.
func ReadKey(path string) (*Key, error) {
	if path == "" {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("backup key: %w", err)
	}
	secret, err := hex.DecodeString(strings.TrimSpace(string(text)))
	if err != nil || len(secret) != secretBytes {
		return nil, fmt.Errorf("backup key: %s must contain %d hex digits and nothing else: create one with pegasus backup key", path, 2*secretBytes)
	}
	return newKey(secret)
}

// newKey derives what is needed from the secret, as docs/formats/backup.md says.
func newKey(secret []byte) (*Key, error) {
	derive := func(what string, bytes int) ([]byte, error) {
		return hkdf.Key(sha256.New, secret, nil, "pegasus backup "+what, bytes)
	}
	content, err := derive("content", secretBytes)
	if err != nil {
		return nil, err
	}
	names, err := derive("names", secretBytes)
	if err != nil {
		return nil, err
	}
	signs, err := derive("authentication", secretBytes)
	if err != nil {
		return nil, err
	}
	id, err := derive("id", 4)
	if err != nil {
		return nil, err
	}
	aead, err := subtle.NewAESGCMHKDF(content, "SHA256", secretBytes, segmentBytes, 0)
	if err != nil {
		return nil, err
	}
	return &Key{id: hex.EncodeToString(id), content: aead, secret: content, names: names, signs: signs}, nil
}

// ID names the key that encrypts in manifests. It is "" if none does.
func (k *Key) ID() string {
	if k == nil {
		return ""
	}
	return k.id
}

// WithKey returns a store that encrypts what it writes with the key, and reads what was encrypted with it. Nil writes in the clear.
func (s *Store) WithKey(k *Key) *Store {
	keyed := *s
	keyed.key, keyed.ring = k.writer(), k
	return keyed.assemble(new(packCache))
}

// encryption is what the manifest says of it.
func (k *Key) encryption() *manifest.Encryption {
	if k == nil {
		return nil
	}
	return &manifest.Encryption{Scheme: Scheme, KeyID: k.id}
}

// objectHash is what an object is named by: the hash of its content, which would tell who knows the content already; so it is keyed.
func (k *Key) objectHash(sha string) string {
	if k == nil {
		return sha
	}
	mac := hmac.New(sha256.New, k.names)
	mac.Write([]byte(sha))
	return hex.EncodeToString(mac.Sum(nil))
}

// sealedBytes is the size of a ciphertext.
func sealedBytes(plain int64) int64 {
	const first = segmentBytes - headerBytes - tagBytes
	segments := int64(1)
	if plain > first {
		segments += (plain - first + segmentBytes - tagBytes - 1) / (segmentBytes - tagBytes)
	}
	return headerBytes + plain + segments*tagBytes
}

// storedBytes is the size of the object that holds so much.
func (k *Key) storedBytes(plain int64) int64 {
	if k == nil {
		return plain
	}
	return sealedBytes(plain)
}

// sealing yields the ciphertext of what from yields.
type sealing struct {
	from  io.ReadCloser
	to    io.WriteCloser // into out
	out   bytes.Buffer
	chunk []byte
	ended bool
}

func (k *Key) seal(from io.ReadCloser, associated string) (io.ReadCloser, error) {
	if k == nil {
		return from, nil
	}
	s := &sealing{from: from, chunk: make([]byte, 64<<10)}
	var err error
	if s.to, err = k.content.NewEncryptingWriter(&s.out, []byte(associated)); err != nil {
		return nil, errors.Join(err, from.Close())
	}
	return s, nil
}

func (s *sealing) Read(p []byte) (int, error) {
	for s.out.Len() == 0 {
		if s.ended {
			return 0, io.EOF
		}
		n, err := s.from.Read(s.chunk)
		if _, err := s.to.Write(s.chunk[:n]); err != nil {
			return 0, err
		}
		if err == io.EOF {
			s.ended = true
			err = s.to.Close()
		}
		if err != nil {
			return 0, err
		}
	}
	return s.out.Read(p)
}

func (s *sealing) Close() error { return s.from.Close() }

// opening yields the plain content of what from yields.
type opening struct {
	from  io.ReadCloser
	plain io.Reader
	err   error // of from
}

func (k *Key) open(from io.ReadCloser, name, associated string) (io.ReadCloser, error) {
	o := &opening{from: from}
	plain, err := k.content.NewDecryptingReader(readerFunc(func(p []byte) (int, error) {
		n, err := from.Read(p)
		if err != io.EOF {
			o.err = err
		}
		return n, err
	}), []byte(associated))
	if err != nil {
		return nil, errors.Join(o.failed(err, name), from.Close())
	}
	o.plain = readerFunc(func(p []byte) (int, error) {
		n, err := plain.Read(p)
		if err != nil && err != io.EOF {
			err = o.failed(err, name)
		}
		return n, err
	})
	return o, nil
}

// openBytes avoids a buffer of a whole segment for each small file of a manifest. A ciphertext of one segment
// does not depend on the segment size.
func (k *Key) openBytes(sealed []byte, name, associated string) (io.ReadCloser, error) {
	aead, err := subtle.NewAESGCMHKDF(k.secret, "SHA256", secretBytes, min(len(sealed)+headerBytes+tagBytes+1, segmentBytes), 0)
	if err != nil {
		return nil, err
	}
	return (&Key{content: aead}).open(io.NopCloser(bytes.NewReader(sealed)), name, associated)
}

// failed tells a file that cannot be read from one that was changed.
func (o *opening) failed(err error, name string) error {
	if o.err != nil {
		return o.err
	}
	return fmt.Errorf("%s: %w: it cannot be decrypted: %w", name, ErrDamaged, err)
}

func (o *opening) Read(p []byte) (int, error) { return o.plain.Read(p) }
func (o *opening) Close() error               { return o.from.Close() }

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// Seal encrypts what is kept beside backups with the store's key. keyID names the key, "" = there is none, and sealed is plain.
func (s *Store) Seal(plain []byte) (sealed []byte, keyID string, err error) {
	return s.SealFor(plain, "")
}

// SealFor is Seal with associated data, which UnsealFor must repeat.
func (s *Store) SealFor(plain []byte, associated string) (sealed []byte, keyID string, err error) {
	if s.key == nil {
		return plain, "", nil
	}
	in, err := s.key.seal(io.NopCloser(bytes.NewReader(plain)), associated)
	if err != nil {
		return nil, "", err
	}
	sealed, err = io.ReadAll(in)
	return sealed, s.key.id, err
}

// Unseal decrypts what Seal made. name is that of the file, for the error, which is ErrNoKey if the store does not have that key.
func (s *Store) Unseal(sealed []byte, keyID, name string) ([]byte, error) {
	return s.UnsealFor(sealed, keyID, name, "")
}

// UnsealFor decrypts what SealFor made.
func (s *Store) UnsealFor(sealed []byte, keyID, name, associated string) ([]byte, error) {
	if keyID == "" {
		return sealed, nil
	}
	key := s.ring.find(keyID)
	if key == nil {
		return nil, fmt.Errorf("%s: %w: it needs key %s", s.folder.address(name), ErrNoKey, keyID)
	}
	in, err := key.openBytes(sealed, name, associated)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(in)
}

// sealInline encrypts the files that stand in a manifest.
func (k *Key) sealInline(m *manifest.Manifest, associated string) error {
	if k == nil {
		return nil
	}
	return changeInline(m, func(plain []byte) (io.ReadCloser, error) {
		return k.seal(io.NopCloser(bytes.NewReader(plain)), associated)
	})
}

// openInline decrypts what stands in a manifest that was read, if the ring has its key.
func (k *Key) openInline(m *manifest.Manifest, name string) error {
	if m.Encryption == nil {
		return nil
	}
	if m.Encryption.Scheme != Scheme {
		return fmt.Errorf("%s: %w: its encryption is %q, and this release supports %s", name, manifest.ErrInvalid, m.Encryption.Scheme, Scheme)
	}
	if k = k.find(m.Encryption.KeyID); k == nil {
		for f := range m.Files {
			f.Sealed = f.Sealed || f.Object == ""
		}
		return nil
	}
	err := changeInline(m, func(sealed []byte) (io.ReadCloser, error) {
		return k.openBytes(sealed, name, inlineContext(m.ID, m.Authenticated()))
	})
	if err != nil {
		return fmt.Errorf("%w: it was altered, or stripped of its authentication: %w", manifest.ErrInvalid, err)
	}
	return nil
}

func changeInline(m *manifest.Manifest, with func([]byte) (io.ReadCloser, error)) error {
	for f := range m.Files {
		if f.Object != "" {
			continue
		}
		r, err := with(f.Inline)
		if err != nil {
			return err
		}
		if f.Inline, err = io.ReadAll(r); err != nil {
			return err
		}
	}
	return nil
}
