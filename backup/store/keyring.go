package store

import (
	"fmt"
	"os"
	"strings"

	"github.com/pegasuskv/pegasus/backup/manifest"
)

// ReadKeyRing reads the key file that encrypts, "" for none, and files of further keys that only
// decrypt. The result is nil if there is no key at all.
func ReadKeyRing(encrypts string, decrypt ...string) (*Key, error) {
	k, err := ReadKey(encrypts)
	if err != nil {
		return nil, err
	}
	for _, path := range decrypt {
		other, err := ReadKey(path)
		if err != nil {
			return nil, err
		}
		if other == nil || k.find(other.id) != nil {
			continue
		}
		if k == nil {
			k = new(Key)
		}
		k.others = append(k.others, other)
	}
	return k, nil
}

// ReadKeyList is ReadKeyRing for comma-separated files, the first of which encrypts. The name of an
// existing file is taken as it is, even if it has a comma.
func ReadKeyList(files string) (*Key, error) {
	if _, err := os.Stat(files); err == nil || !strings.Contains(files, ",") {
		return ReadKey(files)
	}
	list := strings.FieldsFunc(files, func(r rune) bool { return r == ',' })
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("backup key: %q names no file", files)
	}
	return ReadKeyRing(list[0], list[1:]...)
}

// writer is the key that encrypts, nil if none does.
func (k *Key) writer() *Key {
	if k.ID() == "" {
		return nil
	}
	return k
}

// all returns the keys that decrypt, the one that encrypts first.
func (k *Key) all() []*Key {
	switch {
	case k == nil:
		return nil
	case k.id == "":
		return k.others
	}
	return append([]*Key{k}, k.others...)
}

// IDs names the keys that decrypt, the one that encrypts first.
func (k *Key) IDs() (ids []string) {
	for _, key := range k.all() {
		ids = append(ids, key.id)
	}
	return ids
}

func (k *Key) find(id string) *Key {
	for _, key := range k.all() {
		if key.id == id {
			return key
		}
	}
	return nil
}

// of returns the key that a file's object was named with, nil if the ring lacks it.
func (k *Key) of(f *manifest.File) *Key {
	for _, key := range k.all() {
		if strings.Contains(f.Object, key.objectHash(f.SHA256)) {
			return key
		}
	}
	return nil
}

// KeyOf names the key of a file's object, "" if it is not encrypted. An object does not record its
// key, so known is false unless the store has that key.
func (s *Store) KeyOf(f *manifest.File) (id string, known bool) {
	if f.Object == "" || !encrypted(f) {
		return "", true
	}
	key := s.ring.of(f)
	return key.ID(), key != nil
}
