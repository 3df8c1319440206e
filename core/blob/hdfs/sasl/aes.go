package sasl

import (
	"crypto/aes"
	"crypto/cipher"
	"fmt"
	"io"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Fields of CipherOptionProto, and its one supported suite. "In" and "out" are seen from the server.
const (
	optionSuite, optionInKey, optionInIV, optionOutKey, optionOutIV = 1, 2, 3, 4, 5

	suiteAESCTR = 2
)

// aesStream is Hadoop's AES mode: one key stream for each direction, without frames or checksums.
type aesStream struct {
	cipher.StreamReader
	conn io.Writer
	send cipher.Stream
	out  []byte
}

// newAESStream reads the server's CipherOptionProto, whose keys are the first two frames of l.
func newAESStream(conn io.ReadWriter, l layer, option []byte) (io.ReadWriter, error) {
	f, err := parse(option)
	if err != nil || f.numbers[optionSuite] != suiteAESCTR {
		return nil, fmt.Errorf("%w: the server chose a cipher that was not proposed", errMalformed)
	}
	send, err := keyStream(f, l, optionInKey, optionInIV)
	if err != nil {
		return nil, err
	}
	receive, err := keyStream(f, l, optionOutKey, optionOutIV)
	if err != nil {
		return nil, err
	}
	return &aesStream{StreamReader: cipher.StreamReader{S: receive, R: conn}, conn: conn, send: send}, nil
}

func keyStream(option fields, l layer, keyField, ivField protowire.Number) (cipher.Stream, error) {
	key, err := l.unwrap(option.bytes(keyField))
	if err != nil {
		return nil, fmt.Errorf("verify the server's AES key: %w", err)
	}
	block, err := aes.NewCipher(key)
	if err != nil || len(option.bytes(ivField)) != aes.BlockSize {
		return nil, fmt.Errorf("%w: an AES key or its counter has the wrong length", errMalformed)
	}
	return cipher.NewCTR(block, option.bytes(ivField)), nil
}

// Write reuses its buffer, which cipher.StreamWriter does not.
func (s *aesStream) Write(p []byte) (int, error) {
	s.out = slices.Grow(s.out[:0], len(p))[:len(p)]
	s.send.XORKeyStream(s.out, p)
	return s.conn.Write(s.out)
}
