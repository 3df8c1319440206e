package sasl

import (
	"crypto/hmac"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// handshakeMagic takes the place of a request's version.
const handshakeMagic = "\xde\xad\xbe\xef"

// maxPacketFrameBytes holds Hadoop's longest packet, which a DataNode may send as one frame.
const maxPacketFrameBytes = 16<<20 + defaultFrameBytes

// Fields of DataTransferEncryptorMessageProto.
const stepStatus, stepPayload, stepError, stepCipherOption = 1, 2, 3, 4

// AESUse says whether Privacy switches to Hadoop's AES mode, which is fast but does not sign.
type AESUse int

// Without AES, Privacy is 3DES or RC4 with a MAC.
const (
	AESIfOffered AESUse = iota
	AESRequired
	AESNever
)

// Transfer is the protection demanded of a DataNode.
type Transfer struct {
	Levels Levels
	AES    AESUse
}

// DataNode authenticates with a credential. The next thing that the caller writes is its request.
// It fails with ErrTooWeak if the server offers less than demanded.
func DataNode(conn io.ReadWriter, who Credential, demanded Transfer) (io.ReadWriter, error) {
	challenge, err := step(conn, who, handshakeMagic, message{}.withBytes(stepPayload, nil))
	if err != nil {
		return nil, err
	}
	d, err := newDigest(string(challenge.bytes(stepPayload)), who, demanded.Levels)
	if err != nil {
		return nil, err
	}
	response := message{}.withBytes(stepPayload, d.response())
	proposeAES := d.level == Privacy && demanded.AES != AESNever
	if proposeAES {
		response = response.withBytes(stepCipherOption, message{}.withNumber(optionSuite, suiteAESCTR))
	}
	final, err := step(conn, who, "", response)
	if err != nil {
		return nil, err
	}
	if !hmac.Equal(final.bytes(stepPayload), []byte("rspauth="+d.proof("", digestURI))) {
		return nil, errors.New("the server did not prove that it belongs to the cluster")
	}
	if d.level == Authentication {
		return conn, nil
	}
	l, err := d.layer(toServer, toClient)
	switch option := final.bytes(stepCipherOption); {
	case err != nil:
		return nil, err
	case proposeAES && option != nil:
		return newAESStream(conn, l, option)
	case proposeAES && demanded.AES == AESRequired:
		return nil, fmt.Errorf("%w: the server offers %s, and dfs.encrypt.data.transfer.cipher.suites requires AES",
			ErrTooWeak, d.cipher)
	}
	return newStream(conn, l, d.peerFrameBytes, maxPacketFrameBytes)
}

// step sends one message of the handshake after a prefix, and reads the reply.
func step(conn io.ReadWriter, who Credential, prefix string, m message) (fields, error) {
	if _, err := conn.Write(protowire.AppendBytes([]byte(prefix), m.withNumber(stepStatus, 0))); err != nil {
		return fields{}, err
	}
	length, err := binary.ReadUvarint(byteReader{conn})
	if err != nil {
		return fields{}, err
	}
	encoded, err := readBounded(conn, nil, length, maxHandshakeBytes)
	if err != nil {
		return fields{}, err
	}
	reply, err := parse(encoded)
	if err == nil && reply.numbers[stepStatus] != 0 { // Java's messages may quote the user name (S4)
		err = refusal(strings.ReplaceAll(string(reply.bytes(stepError)), who.user, who.String()))
	}
	return reply, err
}

// byteReader does not read ahead, because the bytes after a handshake belong to the stream.
type byteReader struct{ io.Reader }

func (r byteReader) ReadByte() (byte, error) {
	var b [1]byte
	_, err := io.ReadFull(r, b[:])
	return b[0], err
}
