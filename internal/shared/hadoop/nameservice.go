package hadoop

import (
	"errors"
	"fmt"
	"net"
	"strings"
)

// Protocol is one of the ways to reach a NameNode.
type Protocol struct {
	Scheme string
	key    string // the property with a NameNode's address
	port   string // the default
}

// The protocols.
var (
	RPC   = Protocol{"hdfs://", "dfs.namenode.rpc-address", "8020"}
	HTTP  = Protocol{"webhdfs://", "dfs.namenode.http-address", "9870"}
	HTTPS = Protocol{"swebhdfs://", "dfs.namenode.https-address", "9871"}
)

// NameNodes returns the addresses of the NameNodes that an authority stands for: its own, or those of
// one nameservice.
func (c Conf) NameNodes(p Protocol, authority string) (addresses []string, err error) {
	if authority == "" {
		if authority, err = defaultAuthority(c); err != nil {
			return nil, err
		}
	}
	if addresses, err = nameservice(p, authority, c); err != nil {
		return nil, err
	}
	if addresses == nil {
		addresses = strings.Split(authority, ",")
	}
	for i := range addresses {
		addresses[i] = p.withPort(strings.TrimSpace(addresses[i]))
		if host, _, err := net.SplitHostPort(addresses[i]); err != nil || host == "" {
			return nil, fmt.Errorf("NameNode %q: use HOST:PORT, or a nameservice of the configuration directory",
				addresses[i])
		}
	}
	return addresses, nil
}

func defaultAuthority(c Conf) (string, error) {
	defaultFS, err := c.Get("fs.defaultFS")
	if err != nil {
		return "", err
	}
	if strings.HasPrefix(defaultFS, ViewScheme) {
		return "", fmt.Errorf("the URL names no NameNode, and fs.defaultFS is %s: use viewfs:///PATH", defaultFS)
	}
	rest, ok := strings.CutPrefix(defaultFS, RPC.Scheme)
	if !ok {
		return "", errors.New("the URL names no NameNode, and no configuration directory has fs.defaultFS " +
			"with an hdfs:// address")
	}
	authority, _, _ := strings.Cut(rest, "/")
	return authority, nil
}

// nameservice returns the addresses of a nameservice, or nil if name is not one.
func nameservice(p Protocol, name string, c Conf) (addresses []string, err error) {
	// Hadoop allows the default port after the name of an HA nameservice.
	if bare := strings.TrimSuffix(name, ":"+p.port); c["dfs.client.failover.proxy.provider."+bare] != "" {
		name = bare
	}
	ids, err := c.Get("dfs.ha.namenodes." + name)
	if err != nil {
		return nil, err
	}
	if ids == "" {
		return singleNamenode(p, name, c)
	}
	for _, id := range strings.Fields(strings.ReplaceAll(ids, ",", " ")) {
		key := p.key + "." + name + "." + id
		address, err := c.Get(key)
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
func singleNamenode(p Protocol, name string, c Conf) ([]string, error) {
	key := p.key + "." + name
	if c[key] == "" && c.Expand(c["dfs.nameservices"]) == name { // the only one needs no suffix
		key = p.key
	}
	address, err := c.Get(key)
	if err != nil || address == "" {
		return nil, err
	}
	if host, port, err := net.SplitHostPort(address); err == nil && net.ParseIP(host).IsUnspecified() {
		address = net.JoinHostPort(name, port) // an address to listen on, so the name must be the host's
	}
	return []string{address}, nil
}

func (p Protocol) withPort(address string) string {
	if _, _, err := net.SplitHostPort(address); err != nil && strings.Contains(err.Error(), "missing port") {
		return net.JoinHostPort(strings.Trim(address, "[]"), p.port)
	}
	return address
}

// WebURL returns the WebHDFS URL of a folder whose NameNodes have an RPC authority. A port that the
// configuration does not give is the default.
func (c Conf) WebURL(authority, root string) string {
	p := HTTP
	if policy, _ := c.Get("dfs.http.policy"); strings.Contains(strings.ToUpper(policy), "HTTPS") {
		p = HTTPS
	}
	if authority == "" {
		authority, _ = defaultAuthority(c)
	}
	if name := strings.TrimSuffix(authority, ":"+RPC.port); c["dfs.ha.namenodes."+name] != "" || c[p.key+"."+name] != "" {
		return p.Scheme + name + root
	}
	port := p.port
	if _, configured, err := net.SplitHostPort(strings.TrimSpace(c.Expand(c[p.key]))); err == nil {
		port = configured
	}
	addresses, _ := c.NameNodes(RPC, authority)
	for i, address := range addresses {
		host, _, _ := net.SplitHostPort(address)
		addresses[i] = net.JoinHostPort(host, port)
	}
	return p.Scheme + strings.Join(addresses, ",") + root
}
