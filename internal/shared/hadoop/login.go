package hadoop

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	krb "github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/credentials"
	"github.com/jcmturner/gokrb5/v8/keytab"
)

// Kerberos says how to log in. Its fields are those of hdfs.Kerberos.
type Kerberos struct{ Principal, Keytab, CredentialCache, Config, ServicePrincipal string }

// Used reports whether there are credentials.
func (k Kerberos) Used() bool { return k.Keytab != "" || k.CredentialCache != "" }

// Check says what is wrong with the credentials. secured says that the configuration asks for Kerberos.
func (k Kerberos) Check(secured bool) error {
	switch {
	case secured && !k.Used():
		return errors.New("the configuration directory asks for Kerberos: name a keytab with its principal, or a credential cache")
	case k.Keytab != "" && k.CredentialCache != "":
		return errors.New("both a keytab and a credential cache: name one of them")
	case k.Keytab != "" && !strings.Contains(k.Principal, "@"):
		return fmt.Errorf("principal %q of keytab %s: use user@REALM", k.Principal, k.Keytab)
	}
	return nil
}

// Login returns a client with credentials, nil without Kerberos. The caller destroys it.
func (k Kerberos) Login() (*krb.Client, error) {
	if !k.Used() {
		return nil, nil
	}
	k.Config = cmp.Or(k.Config, os.Getenv("KRB5_CONFIG"), "/etc/krb5.conf")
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
