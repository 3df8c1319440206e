// Package seal appends a SHA-256 checksum to a JSON object, to detect modified or truncated files.
// The checksum is the last field and covers all bytes before it, so the file remains valid JSON.
//
// This package is not meant for applications, which use package core/client.
package seal

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
)

const (
	start = `,"sha256":"`
	end   = "\"}\n"
	size  = len(start) + 2*sha256.Size + len(end)
)

// Add returns a JSON object that has fields, sealed. It may use the object's memory.
func Add(object []byte) []byte {
	data := bytes.TrimSpace(bytes.TrimSuffix(bytes.TrimSpace(object), []byte("}")))
	sum := sha256.Sum256(data)
	data = append(data, start...)
	data = hex.AppendEncode(data, sum[:])
	return append(data, end...)
}

// Remove returns the object as it was before Add, but for its white space. It is an error if the seal is missing or does not fit; data stays as it is.
func Remove(data []byte) ([]byte, error) {
	at := len(data) - size
	if at < 1 || !bytes.HasPrefix(data[at:], []byte(start)) || !bytes.HasSuffix(data, []byte(end)) {
		return nil, errors.New("missing SHA-256 trailer: the file is truncated or was not written by Pegasus")
	}
	want := data[at+len(start) : len(data)-len(end)]
	sum := sha256.Sum256(data[:at])
	if got := hex.AppendEncode(nil, sum[:]); !bytes.Equal(got, want) {
		return nil, fmt.Errorf("the content has SHA-256 %s, but the trailer says %q: the file was changed", got, want)
	}
	return append(data[:at:at], '}'), nil
}
