package kerberos

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"
)

// maxKeytabBytes is room for about ten thousand keys.
const maxKeytabBytes = 1 << 20

// serviceKey is one entry of a keytab.
type serviceKey struct {
	principal string
	version   int
	key       types.EncryptionKey
}

// serviceKeys are the AES keys of a keytab. The slice is never modified.
type serviceKeys []serviceKey

func readKeytab(name string) (serviceKeys, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, fmt.Errorf("read keytab: %w; check the path and its permissions", err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxKeytabBytes+1))
	if err != nil {
		return nil, fmt.Errorf("read keytab: %w; check the path", err)
	}
	keys, ok := parseKeytab(data)
	switch {
	case !ok:
		return nil, fmt.Errorf("%s is not a keytab, or is incomplete: check it with `klist -k`", name)
	case len(keys) == 0:
		return nil, fmt.Errorf("keytab %s has no AES key: export one with kadmin's ktadd", name)
	}
	return keys, nil
}

// parseKeytab drops gokrb5's error, which quotes the whole file if that is truncated (I4).
func parseKeytab(data []byte) (keys serviceKeys, ok bool) {
	defer func() { _ = recover() }() // ok is then false
	var table keytab.Keytab
	if len(data) > maxKeytabBytes || table.Unmarshal(data) != nil {
		return nil, false
	}
	for _, e := range table.Entries {
		if isAES(e.Key.KeyType) {
			keys = append(keys, serviceKey{join(e.Principal.Components, e.Principal.Realm), int(e.KVNO), e.Key})
		}
	}
	return keys, true
}

// isAES excludes DES, 3DES and RC4, which RFC 6649 and RFC 8429 deprecate.
func isAES(encryptionType int32) bool {
	switch encryptionType {
	case etypeID.AES128_CTS_HMAC_SHA1_96, etypeID.AES256_CTS_HMAC_SHA1_96,
		etypeID.AES128_CTS_HMAC_SHA256_128, etypeID.AES256_CTS_HMAC_SHA384_192:
		return true
	}
	return false
}

// decrypt returns the encrypted part of a ticket. It tries every version of the service's key,
// because keytabs made from a password often carry a wrong version number.
func (keys serviceKeys) decrypt(ticket messages.Ticket) (*messages.EncTicketPart, error) {
	service, sealed := join(ticket.SName.NameString, ticket.Realm), ticket.EncPart
	if !isAES(sealed.EType) {
		return nil, fmt.Errorf("the ticket has encryption type %d: enable AES for the service principal", sealed.EType)
	}
	known := false
	for _, k := range keys {
		if k.principal != service {
			continue
		}
		known = true
		if k.key.KeyType == sealed.EType && ticket.Decrypt(k.key) == nil {
			return &ticket.DecryptedEncPart, nil
		}
	}
	if !known {
		return nil, fmt.Errorf("the ticket is for %.256q, but the keytab has keys for %.256s: "+
			"correct the client's service name and host, or the keytab", service, keys.principals())
	}
	return nil, fmt.Errorf("no key of %s in the keytab (versions %v) decrypts the ticket (version %d, encryption type %d): "+
		"install the current keytab, or have the client get a new ticket",
		service, keys.versions(service), sealed.KVNO, sealed.EType)
}

func (keys serviceKeys) principals() string {
	var names []string
	for _, k := range keys {
		names = append(names, k.principal)
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ", ")
}

func (keys serviceKeys) versions(principal string) (versions []int) {
	for _, k := range keys {
		if k.principal == principal {
			versions = append(versions, k.version)
		}
	}
	slices.Sort(versions)
	return slices.Compact(versions)
}

func join(components []string, realm string) string {
	return strings.Join(components, "/") + "@" + realm
}
