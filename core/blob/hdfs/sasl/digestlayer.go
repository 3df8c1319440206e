package sasl

import (
	"bytes"
	"crypto/cipher"
	"crypto/des"
	"crypto/hmac"
	"crypto/md5"
	"crypto/rc4"
	"encoding/binary"
	"hash"
	"slices"
)

// A frame is: content, padding (3DES only), MAC, trailer. With Privacy all but the trailer is encrypted.
const (
	macBytes     = 10
	trailerBytes = 6 // the message type 1, and the sequence number
)

// The names of the directions are part of the key derivation.
const toServer, toClient = "client-to-server", "server-to-client"

// digestLayer signs or encrypts frames with the keys of a DIGEST-MD5 exchange.
type digestLayer struct{ send, receive half }

// half is the state of one direction. A connection carries one block, so its sequence cannot overflow.
type half struct {
	mac      hash.Hash
	sequence uint32
	crypt    func(dst, src []byte) // its state carries over from frame to frame
	padded   bool
}

func (d *digest) layer(sending, receiving string) (*digestLayer, error) {
	send, err := d.half(sending, cipher.NewCBCEncrypter)
	if err != nil {
		return nil, err
	}
	receive, err := d.half(receiving, cipher.NewCBCDecrypter)
	return &digestLayer{send, receive}, err
}

func (d *digest) half(direction string, mode func(cipher.Block, []byte) cipher.BlockMode) (half, error) {
	signing := md5.Sum([]byte(string(d.secret[:]) + "Digest session key to " + direction + " signing key magic constant"))
	sealing := md5.Sum([]byte(string(d.secret[:]) + "Digest H(A1) to " + direction + " sealing key magic constant"))
	h := half{mac: hmac.New(md5.New, signing[:]), crypt: func(_, _ []byte) {}}
	switch d.cipher {
	case cipherRC4:
		c, err := rc4.NewCipher(sealing[:])
		if err != nil {
			return half{}, err
		}
		h.crypt = c.XORKeyStream
	case cipher3DES:
		first, second := desKey(sealing[:7]), desKey(sealing[7:14])
		block, err := des.NewTripleDESCipher(slices.Concat(first, second, first))
		if err != nil {
			return half{}, err
		}
		h.crypt, h.padded = mode(block, sealing[8:]).CryptBlocks, true
	}
	return h, nil
}

// desKey spreads 56 bits over eight bytes. The lowest bit of each is parity, which DES ignores.
func desKey(packed []byte) []byte {
	bits := binary.BigEndian.Uint64(append([]byte{0}, packed...))
	key := make([]byte, des.BlockSize)
	for i := range key {
		key[i] = byte(bits>>(49-7*i)) << 1
	}
	return key
}

// sign returns the MAC and the trailer of the next frame.
func (h *half) sign(content []byte) (mac, trailer []byte) {
	trailer = binary.BigEndian.AppendUint32([]byte{0, 1}, h.sequence)
	h.sequence++
	h.mac.Reset()
	h.mac.Write(trailer[2:])
	h.mac.Write(content)
	return h.mac.Sum(nil)[:macBytes], trailer
}

func (l *digestLayer) wrap(frame, content []byte) ([]byte, error) {
	mac, trailer := l.send.sign(content)
	start := len(frame)
	frame = append(frame, content...)
	if l.send.padded {
		padding := des.BlockSize - (len(content)+macBytes)%des.BlockSize
		frame = append(frame, bytes.Repeat([]byte{byte(padding)}, padding)...)
	}
	frame = append(frame, mac...)
	l.send.crypt(frame[start:], frame[start:])
	return append(frame, trailer...), nil
}

func (l *digestLayer) unwrap(frame []byte) ([]byte, error) {
	bodyBytes := len(frame) - trailerBytes
	if bodyBytes < macBytes || l.receive.padded && bodyBytes%des.BlockSize != 0 {
		return nil, errMalformed
	}
	body := frame[:bodyBytes]
	l.receive.crypt(body, body)
	content, wellPadded := body[:bodyBytes-macBytes], true
	if l.receive.padded {
		content, wellPadded = unpad(content)
	}
	// Bad padding costs a MAC too and gives the same error, so that it reveals nothing.
	mac, trailer := l.receive.sign(content)
	if !hmac.Equal(mac, body[bodyBytes-macBytes:]) || !wellPadded {
		return nil, errChecksum
	}
	if !bytes.Equal(trailer, frame[bodyBytes:]) {
		return nil, errSequence
	}
	return content, nil
}

func unpad(padded []byte) (_ []byte, ok bool) {
	last := padded[len(padded)-1]
	if last == 0 || last > des.BlockSize {
		return padded, false
	}
	return bytes.CutSuffix(padded, bytes.Repeat([]byte{last}, int(last)))
}
