package s3

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"io"
	"slices"
	"sync"

	"github.com/aws/aws-sdk-go-v2/aws"
)

const (
	// A Create buffers one part.
	firstPartBytes, maxPartBytes = 8 << 20, 128 << 20
	// pieceBytes is how much is read and hashed at a time, so that a throttled Content sees the cost.
	pieceBytes = 256 << 10
)

// layout divides content of unknown length into parts.
type layout struct {
	growEvery, maxParts int32
	equalBytes          int // of every part, for a server such as Cloudflare R2; 0 = they grow
}

// S3 allows 10,000 parts, so they double after each thousand. That suffices for 860 GiB.
var defaultLayout = layout{growEvery: 1000, maxParts: 10_000}

func (l layout) partBytes(number int32) int {
	return cmp.Or(l.equalBytes, min(firstPartBytes<<((number-1)/l.growEvery), maxPartBytes))
}

// parts spares a backup an allocation per file.
var parts = sync.Pool{New: func() any { return new(part) }}

// part is the content of one request.
type part struct {
	data []byte
	md5  *string
	last bool // the content has ended
}

// fill replaces the part by up to limit bytes.
func (p *part) fill(ctx context.Context, from io.Reader, limit int) error {
	p.data, p.last = p.data[:0], false
	sum := md5.New()
	for len(p.data) < limit && !p.last {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if len(p.data) == cap(p.data) { // small files, which are the most, stay small
			p.data = slices.Grow(p.data, min(max(4*len(p.data), pieceBytes), limit-len(p.data)))
		}
		piece := p.data[len(p.data):min(len(p.data)+pieceBytes, cap(p.data), limit)]
		n, err := from.Read(piece)
		if p.last = err == io.EOF; err != nil && !p.last {
			return final(err)
		}
		sum.Write(piece[:n])
		p.data = p.data[:len(p.data)+n]
	}
	p.md5 = aws.String(base64.StdEncoding.EncodeToString(sum.Sum(nil)))
	return nil
}

func (p *part) body() io.Reader { return bytes.NewReader(p.data) }
