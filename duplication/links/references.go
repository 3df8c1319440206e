package links

import (
	"os"
	"slices"

	"github.com/pegasuskv/pegasus/internal/basics/localpath"
)

// References lists what the settings make a node use when it connects, besides the brokers: local
// files, environment variables and URLs. Each list is sorted, without duplicates, and spelled as in
// the links file. A GSSAPI login that names no krb5.conf lists the default one.
//
// It omits what the settings cannot choose: the system's CAs and HTTPS proxy, and the includes and
// KDCs that a krb5.conf names.
func (k Kafka) References() (files, envs, urls []string) {
	s := k.SASL
	files = []string{k.TLS.CAFile, k.TLS.CertFile, k.TLS.KeyFile, s.KeytabFile, s.Krb5ConfFile, s.TokenCAFile}
	if s.Mechanism == GSSAPI {
		files = append(files, s.Krb5Conf())
	}
	for _, secret := range []Secret{s.Password, s.Token, s.ClientSecret} {
		files, envs = append(files, secret.File), append(envs, secret.Env)
	}
	return distinct(files), distinct(envs), distinct([]string{s.TokenURL})
}

// Readable returns an error if this process cannot read a file or variable of References.
func (k Kafka) Readable() error {
	files, envs, _ := k.References()
	for _, name := range envs {
		if _, err := (Secret{Env: name}).Read(); err != nil {
			return err
		}
	}
	for _, path := range files {
		f, err := os.Open(localpath.Expand(path))
		if err != nil {
			return err
		}
		_ = f.Close()
	}
	return nil
}

// distinct returns the non-empty names, sorted and once each; nil if there are none.
func distinct(names []string) []string {
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" })
	return slices.Compact(slices.Sorted(slices.Values(names)))
}
