package hdfs

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pegasuskv/pegasus/core/blob/hdfs/sasl"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
)

// The properties that say how traffic is protected.
const (
	rpcProtection      = "hadoop.rpc.protection"
	transferProtection = "dfs.data.transfer.protection"
	encryptTransfer    = "dfs.encrypt.data.transfer"
	cipherSuites       = "dfs.encrypt.data.transfer.cipher.suites"
)

// protection is what the configuration directory demands of connections.
type protection struct {
	rpc      sasl.Levels
	transfer sasl.Transfer // without levels, DataNodes are not asked for SASL
	encrypt  bool          // dfs.encrypt.data.transfer, which overrides transfer.Levels
}

func protectionOf(c hadoop.Conf) (p protection, err error) {
	var rpcErr, transferErr error
	p.rpc, rpcErr = levelsOf(c, rpcProtection)
	p.transfer.Levels, transferErr = levelsOf(c, transferProtection)
	encrypt, encryptErr := c.Get(encryptTransfer)
	p.encrypt = strings.EqualFold(encrypt, "true")
	suites, suitesErr := c.Get(cipherSuites)
	if suites != "" {
		p.transfer.AES = sasl.AESRequired
	}
	if (p.encrypt || p.transfer.Levels.Has(sasl.Privacy)) && suites != "" && !strings.Contains(suites, "AES/CTR/NoPadding") {
		suitesErr = fmt.Errorf("%w: %s in the Hadoop configuration is %q: use AES/CTR/NoPadding",
			errors.ErrUnsupported, cipherSuites, suites)
	}
	return p, errors.Join(rpcErr, transferErr, encryptErr, suitesErr)
}

func levelsOf(c hadoop.Conf, property string) (sasl.Levels, error) {
	list, err := c.Get(property)
	if err != nil {
		return 0, err
	}
	levels, err := sasl.ParseLevels(list)
	if err != nil {
		return 0, fmt.Errorf("%s in the Hadoop configuration: %w", property, err)
	}
	return levels, nil
}

// withoutKerberos adapts the demands to a cluster with simple authentication, where Hadoop ignores both
// protection properties. It refuses to send file contents unprotected, and returns what else is ignored.
func (p *protection) withoutKerberos() (ignored []string, err error) {
	if !p.encrypt && !p.transfer.Levels.AllowPlain() {
		return nil, fmt.Errorf("%s in the Hadoop configuration is %s, which needs Kerberos: "+
			"name a keytab or a credential cache, or remove the property", transferProtection, p.transfer.Levels)
	}
	if !p.rpc.AllowPlain() {
		ignored = append(ignored, rpcProtection)
	}
	if !p.encrypt && p.transfer.Levels != 0 {
		ignored = append(ignored, transferProtection)
	}
	p.transfer.Levels = 0
	return ignored, nil
}

// firstUnprivilegedPort: a DataNode on a lower port proves itself by that, and speaks SASL only for
// dfs.encrypt.data.transfer.
const firstUnprivilegedPort = 1024

// ofDataNode returns what is demanded of the DataNode on a port. Without levels, the connection is plain.
// encrypted says that the NameNode has dfs.encrypt.data.transfer.
func (p protection) ofDataNode(port int, encrypted bool) (sasl.Transfer, error) {
	demand := p.transfer
	switch {
	case encrypted || p.encrypt:
		demand.Levels = sasl.Levels(sasl.Privacy)
	case port < firstUnprivilegedPort && demand.Levels.AllowPlain():
		return sasl.Transfer{}, nil
	case port < firstUnprivilegedPort:
		return demand, fmt.Errorf("%w: a server on a privileged port offers no protection, and %s is required",
			sasl.ErrTooWeak, demand.Levels)
	}
	// If the server insists on privacy, AES would drop the signatures that integrity asks for.
	if p.transfer.Levels == sasl.Levels(sasl.Integrity) && !encrypted && !p.encrypt {
		demand.AES = sasl.AESNever
	}
	return demand, nil
}

// handshakeFailed names the server, and the property to look at if the two sides disagree.
func handshakeFailed(server, property string, err error) error {
	if errors.Is(err, sasl.ErrTooWeak) {
		return permanent(fmt.Errorf("%s: %w: compare its settings with %s in the Hadoop configuration directory",
			server, err, property))
	}
	return fmt.Errorf("authenticate to %s: %w", server, err)
}
