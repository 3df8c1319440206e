package sasl

import (
	"encoding/base64"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// Credential is what a NameNode issues for access to a DataNode. It prints without its content.
type Credential struct {
	user, password string
	cipher         string // the NameNode's dfs.encrypt.data.transfer.algorithm, which is the client's to apply
}

func (Credential) String() string { return "(credential)" }

var toBase64 = base64.StdEncoding.EncodeToString

// EncryptionKey is the credential of a cluster with dfs.encrypt.data.transfer, made from the fields of
// a DataEncryptionKeyProto.
func EncryptionKey(id uint32, blockPool string, nonce, key []byte, algorithm string) Credential {
	return Credential{fmt.Sprintf("%d %s %s", int32(id), blockPool, toBase64(nonce)), toBase64(key), algorithm}
}

// A request to a DataNode is: two bytes of version, an operation, and a delimited message.
const (
	requestPrefixBytes = 3

	opWriteBlock, opReadBlock, opBlockChecksum = 0x50, 0x51, 0x55

	tokenIdentifier, tokenPassword = 1, 2 // fields of TokenProto
)

// tokenPaths are the fields that lead from a request to its TokenProto.
var tokenPaths = map[byte][]protowire.Number{opWriteBlock: {1, 1, 2}, opReadBlock: {1, 1, 2}, opBlockChecksum: {1, 2}}

// BlockToken returns the credential inside a complete request to read, write or checksum a block.
func BlockToken(request []byte) (Credential, error) {
	if len(request) < requestPrefixBytes || tokenPaths[request[requestPrefixBytes-1]] == nil {
		return Credential{}, fmt.Errorf("%w: not a request for a block", errMalformed)
	}
	f, _, err := parseDelimited(request[requestPrefixBytes:])
	for _, field := range tokenPaths[request[requestPrefixBytes-1]] {
		if err == nil {
			f, err = parse(f.bytes(field))
		}
	}
	if err != nil {
		return Credential{}, err
	}
	if len(f.bytes(tokenPassword)) == 0 {
		return Credential{}, fmt.Errorf("%w: the NameNode issues no block tokens (dfs.block.access.token.enable)", ErrTooWeak)
	}
	return Credential{user: toBase64(f.bytes(tokenIdentifier)), password: toBase64(f.bytes(tokenPassword))}, nil
}
