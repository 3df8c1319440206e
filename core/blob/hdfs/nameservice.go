package hdfs

import (
	"errors"
	"fmt"
	"net"
	"strings"
)

const rpcAddress = "dfs.namenode.rpc-address"

// namenodes returns the addresses of the NameNodes that an authority stands for: its own, or those of
// one nameservice. The library would mix those of all nameservices in the configuration.
func namenodes(authority string, c conf) (addresses []string, err error) {
	if authority == "" {
		if authority, err = defaultAuthority(c); err != nil {
			return nil, err
		}
	}
	if addresses, err = nameservice(authority, c); err != nil {
		return nil, err
	}
	if addresses == nil {
		addresses = strings.Split(authority, ",")
	}
	for i := range addresses {
		addresses[i] = withPort(strings.TrimSpace(addresses[i]))
		if host, _, err := net.SplitHostPort(addresses[i]); err != nil || host == "" {
			return nil, fmt.Errorf("NameNode %q: use HOST:PORT, or a nameservice of the configuration directory",
				addresses[i])
		}
	}
	return addresses, nil
}

func defaultAuthority(c conf) (string, error) {
	defaultFS, err := c.get("fs.defaultFS")
	if err != nil {
		return "", err
	}
	if strings.HasPrefix(defaultFS, viewfsScheme) {
		return "", fmt.Errorf("the URL names no NameNode, and fs.defaultFS is %s: use viewfs:///PATH", defaultFS)
	}
	rest, ok := strings.CutPrefix(defaultFS, hdfsScheme)
	if !ok {
		return "", errors.New("the URL names no NameNode, and no configuration directory has fs.defaultFS " +
			"with an hdfs:// address")
	}
	authority, _, _ := strings.Cut(rest, "/")
	return authority, nil
}

// nameservice returns the addresses of a nameservice, or nil if name is not one.
func nameservice(name string, c conf) (addresses []string, err error) {
	// Hadoop allows the default port after the name of an HA nameservice.
	if bare := strings.TrimSuffix(name, ":"+defaultPort); c["dfs.client.failover.proxy.provider."+bare] != "" {
		name = bare
	}
	ids, err := c.get("dfs.ha.namenodes." + name)
	if err != nil {
		return nil, err
	}
	if ids == "" {
		return singleNamenode(name, c)
	}
	for _, id := range strings.Fields(strings.ReplaceAll(ids, ",", " ")) {
		key := rpcAddress + "." + name + "." + id
		address, err := c.get(key)
		if err != nil {
			return nil, err
		}
		if address == "" {
			return nil, fmt.Errorf("the configuration directory has no %s", key)
		}
		addresses = append(addresses, address)
	}
	return addresses, nil
}

// singleNamenode returns the address of a nameservice without HA, or nil if name is not one.
func singleNamenode(name string, c conf) ([]string, error) {
	key := rpcAddress + "." + name
	if c[key] == "" && expand(c["dfs.nameservices"], c) == name { // the only one needs no suffix
		key = rpcAddress
	}
	address, err := c.get(key)
	if err != nil || address == "" {
		return nil, err
	}
	if host, port, err := net.SplitHostPort(address); err == nil && net.ParseIP(host).IsUnspecified() {
		address = net.JoinHostPort(name, port) // an address to listen on, so the name must be the host's
	}
	return []string{address}, nil
}

func withPort(address string) string {
	if _, _, err := net.SplitHostPort(address); err != nil && strings.Contains(err.Error(), "missing port") {
		return net.JoinHostPort(strings.Trim(address, "[]"), defaultPort)
	}
	return address
}
