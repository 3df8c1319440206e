package hdfs

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	krb "github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/keytab"
)

// login returns a client with credentials, nil without Kerberos. The caller destroys it.
func (k Kerberos) login() (*krb.Client, error) {
	if !k.used() {
		return nil, nil
	}
	config, err := loadKerberosConfig(k.Config)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", k.Config, err)
	}
	if k.CredentialCache != "" {
		cache, err := loadSecret(k.CredentialCache, "kinit", credentials.LoadCCache)
		if err != nil {
			return nil, fmt.Errorf("read the credential cache %s: %w", k.CredentialCache, err)
		}
		client, err := krb.NewFromCCache(cache, config, krb.DisablePAFXFAST(true))
		if err != nil {
			return nil, fmt.Errorf("use the credential cache %s: %w", k.CredentialCache, err)
		}
		return client, nil
	}
	table, err := loadSecret(k.Keytab, "kadmin or ktutil", keytab.Load)
	if err != nil {
		return nil, fmt.Errorf("read the keytab %s: %w", k.Keytab, err)
	}
	name, realm, _ := strings.Cut(k.Principal, "@")
	if name, err = clientPrincipal(name, table, localHosts); err != nil {
		return nil, fmt.Errorf("log in as %s with the keytab %s: %w", k.Principal, k.Keytab, err)
	}
	client := krb.NewWithKeytab(name, realm, table, config, krb.DisablePAFXFAST(true))
	if err := client.Login(); err != nil {
		return nil, fmt.Errorf("log in as %s with the keytab %s: %w", k.Principal, k.Keytab, err)
	}
	return client, nil
}

// loadSecret reads a file of keys that a tool wrote. On a damaged one, gokrb5 panics or quotes all its
// bytes, so only errors of the file system are passed on.
func loadSecret[T any](file, tool string, load func(string) (*T, error)) (loaded *T, err error) {
	defer func() {
		var unreadable *fs.PathError
		if recover() != nil || err != nil && !errors.As(err, &unreadable) {
			loaded, err = nil, fmt.Errorf("it is damaged or in another format: write it again with %s", tool)
		}
	}()
	return load(strings.TrimPrefix(file, "FILE:"))
}
