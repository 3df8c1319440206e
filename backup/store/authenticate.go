package store

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/core/seal"
)

// A MAC is the last field of a JSON object. It covers the bytes before it, the file's name and the
// folder's owner. What the file encrypts is bound to its name too, so a file whose MAC was stripped
// cannot be decrypted (B6).
const (
	macStart = `,"mac":"`
	macEnd   = `"}`
	macBytes = len(macStart) + 2*sha256.Size + len(macEnd)
)

var (
	errAltered  = errors.New("it fails authentication: it was altered, or put in the place of another file")
	errUnsigned = errors.New("it is not authenticated, and require_authentication is set: unset that only if " +
		"you know that it is from before the backup key or cluster version 3")
)

// RequiringAuthentication returns a key with which a store refuses manifests and log that no key has
// authenticated. Without it, whoever can write to a folder can add unencrypted ones.
func (k *Key) RequiringAuthentication() (*Key, error) {
	if k == nil {
		return nil, errors.New("authentication needs a backup key, and none is set")
	}
	strict := *k
	strict.strict = true
	return &strict, nil
}

func (k *Key) isStrict() bool { return k != nil && k.strict }

// KeyID names the key that the store encrypts and signs with, "" if there is none.
func (s *Store) KeyID() string { return s.key.ID() }

// signer adds and checks the MACs of one cluster's files.
type signer struct {
	clusterUUID string
	key         *Key // signs; nil if nothing is signed
	ring        *Key // checks
}

// macField is the end of an object that begins with covered.
func (s signer) macField(k *Key, name string, covered []byte) []byte {
	mac := hmac.New(sha256.New, k.signs)
	fmt.Fprintf(mac, "%s\n%s\n%x", s.clusterUUID, name, sha256.Sum256(covered))
	return fmt.Appendf(nil, "%s%x%s", macStart, mac.Sum(nil), macEnd)
}

// Sign adds a MAC to the JSON object in a file, and may use its memory. The store must have a KeyID.
func (s *Store) Sign(name string, object []byte) []byte {
	return s.signer.sign(name, object)
}

func (s signer) sign(name string, object []byte) []byte {
	covered := bytes.TrimSuffix(object, []byte("}"))
	return append(covered, s.macField(s.key, name, covered)...)
}

// Authenticate checks the JSON object of a file that says it was signed with a key, "" = that it was
// not. A store that lacks the key accepts it unchecked, unless it requires authentication: the error
// is then ErrNoKey.
func (s *Store) Authenticate(name, keyID string, object []byte) error {
	return s.signer.authenticate(name, keyID, object)
}

func (s signer) authenticate(name, keyID string, object []byte) error {
	k, at := s.ring.find(keyID), len(object)-macBytes
	switch {
	case k == nil && !s.ring.isStrict():
		return nil
	case keyID == "":
		return errUnsigned
	case k == nil:
		return ErrNoKey
	case at < 0 || !hmac.Equal(object[at:], s.macField(k, name, object[:at])):
		return errAltered
	}
	return nil
}

// encodeManifest returns the file of a manifest. It is signed if sign is set, there is a key, and
// the manifest is of cluster version 3.
func (s signer) encodeManifest(m *manifest.Manifest, sign bool) ([]byte, error) {
	name, stored := backupName(m.ID), unsigned(m)
	stored.Encryption = s.key.encryption()
	if sign = sign && s.key != nil && stored.Format >= manifest.TimelinesFormat; sign {
		stored.Format = max(stored.Format, manifest.AuthenticatedFormat)
	}
	if err := s.key.sealInline(stored, inlineContext(m.ID, sign)); err != nil {
		return nil, err
	}
	data, err := manifest.Encode(stored)
	if err != nil || !sign {
		return data, err
	}
	if data, err = seal.Remove(data); err != nil {
		return nil, err
	}
	return seal.Add(s.sign(name, data)), nil
}

// unsigned returns a copy of a manifest without its authentication.
func unsigned(m *manifest.Manifest) *manifest.Manifest {
	c := m.Clone()
	c.MAC = ""
	if c.Format == manifest.AuthenticatedFormat {
		c.Format = manifest.TimelinesFormat
	}
	return c
}

// authenticateManifest checks the file that a manifest was decoded from.
func (s signer) authenticateManifest(m *manifest.Manifest, data []byte) (err error) {
	keyID := ""
	if m.Authenticated() {
		keyID = m.Encryption.KeyID
		if data, err = seal.Remove(data); err != nil {
			return err
		}
	}
	if err = s.authenticate(backupName(m.ID), keyID, data); !errors.Is(err, ErrNoKey) {
		return err
	}
	for f := range m.Files {
		f.Sealed = true
	}
	return nil
}

// inlineContext is the associated data of a manifest's inline files.
func inlineContext(id manifest.ID, authenticated bool) string {
	if !authenticated {
		return ""
	}
	return backupName(id)
}
