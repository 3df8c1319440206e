package hadoop

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jcmturner/gokrb5/v8/keytab"
)

// withHost replaces _HOST in a name such as nn/_HOST. Like Hadoop, it lower-cases the host.
func withHost(name, host string) string {
	if service, ok := strings.CutSuffix(name, "/_HOST"); ok {
		return service + "/" + strings.ToLower(host)
	}
	return name
}

// ServicePrincipal is that of the NameNode at an address, by a pattern such as nn/_HOST@REALM. The
// realm follows from krb5.conf.
func ServicePrincipal(pattern, address string) string {
	name, _, _ := strings.Cut(pattern, "@")
	host, _, _ := net.SplitHostPort(address)
	return withHost(name, host)
}

// clientPrincipal replaces _HOST in the name to log in with, by the first of this machine's names
// that the keytab has a key for.
func clientPrincipal(name string, table *keytab.Keytab, hosts func() []string) (string, error) {
	if withHost(name, "") == name {
		return name, nil
	}
	var tried []string
	for _, host := range hosts() {
		principal := withHost(name, host)
		for _, e := range table.Entries {
			if strings.Join(e.Principal.Components, "/") == principal {
				return principal, nil
			}
		}
		if !slices.Contains(tried, principal) {
			tried = append(tried, principal)
		}
	}
	return "", fmt.Errorf("it has no key for this machine, %s: add one, or write the host in place of _HOST", strings.Join(tried, " or "))
}

// resolveTimeout bounds the look-ups of localHosts.
const resolveTimeout = 5 * time.Second

// localHosts returns the names of this machine: first the canonical ones, which Hadoop uses, and
// last the host name.
func localHosts() (names []string) {
	host, err := os.Hostname()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupHost(ctx, host) // without DNS, the host name remains
	for _, address := range addresses {
		found, _ := net.DefaultResolver.LookupAddr(ctx, address)
		for _, name := range found {
			names = append(names, strings.TrimSuffix(name, "."))
		}
	}
	return append(names, host)
}
