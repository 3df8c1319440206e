package changefeed

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
)

// object has the fields that any format gives a key, a row or an event.
type object struct {
	HashKey       *string `json:"hash_key"`
	SortKey       *string `json:"sort_key"`
	Value         *string `json:"value"`
	HashKeyBase64 []byte  `json:"hash_key_base64"`
	SortKeyBase64 []byte  `json:"sort_key_base64"`
	ValueBase64   []byte  `json:"value_base64"`
	ExpireAt      int64   `json:"expire_at"`

	Op     string  `json:"op"`
	After  *object `json:"after"`
	Source *struct {
		names
		Generation uint32 `json:"generation"`
	} `json:"source"`
}

// Errors of Codec.Key.
var (
	ErrResolved = errors.New("the record is a resolved timestamp")
	ErrForeign  = errors.New("the feed would not have written this key")
)

// Key returns the encoded key of the row that a message's key names. It accepts only the very bytes
// that the feed writes, because a tombstone with others would not remove the message.
func (c *Codec) Key(data []byte) ([]byte, error) {
	if isResolved(data) {
		return nil, ErrResolved
	}
	o, err := c.parse(data)
	if err != nil {
		return nil, ErrForeign
	}
	hashKey, hashErr := c.keyField(o.HashKey, o.HashKeyBase64)
	sortKey, sortErr := c.keyField(o.SortKey, o.SortKeyBase64)
	if again, _ := c.appendKey(nil, hashKey, sortKey); errors.Join(hashErr, sortErr, keys.CheckHashKey(hashKey)) != nil || !bytes.Equal(again, data) {
		return nil, ErrForeign
	}
	return keys.Encode(hashKey, sortKey), nil
}

// Row returns the row in a message's value, without a timetag. It is nil for a delete.
func (c *Codec) Row(data []byte) (*mutation.Value, error) {
	if len(data) == 0 {
		return nil, nil
	}
	o, err := c.parse(data)
	switch {
	case err != nil:
		return nil, err
	case c.flat:
	case o.Op == "d":
		return nil, nil
	case o.After == nil:
		return nil, errors.New("the event has no row")
	default:
		o = o.After
	}
	row := new(mutation.Value)
	if o.ExpireAt != 0 {
		since := o.ExpireAt - keys.EpochUnixSeconds
		if since <= 0 || since > math.MaxUint32 {
			return nil, fmt.Errorf("expire_at %d is out of range", o.ExpireAt)
		}
		row.ExpireTS = uint32(since)
	}
	if row.Data, err = c.field(o.Value, o.ValueBase64); err != nil {
		return nil, fmt.Errorf("value: %w", err)
	}
	return row, nil
}

// parse reads a key or a value, without its schema.
func (c *Codec) parse(data []byte) (*object, error) {
	var wrapped struct {
		Payload object `json:"payload"`
	}
	if c.suffix != "" {
		return &wrapped.Payload, json.Unmarshal(data, &wrapped)
	}
	return &wrapped.Payload, json.Unmarshal(data, &wrapped.Payload)
}

// field undoes appendBytes.
func (c *Codec) field(plain *string, binary []byte) ([]byte, error) {
	switch {
	case plain != nil && c.text:
		return []byte(*plain), nil
	case plain != nil:
		return base64.StdEncoding.DecodeString(*plain)
	case binary == nil:
		return nil, errors.New("the field is missing")
	}
	return binary, nil
}

// keyField undoes appendKeyField.
func (c *Codec) keyField(plain *string, binary []byte) ([]byte, error) {
	if c.flat && c.text && plain != nil {
		if encoded, ok := strings.CutPrefix(*plain, binaryKey); ok {
			return base64.StdEncoding.DecodeString(encoded)
		}
	}
	return c.field(plain, binary)
}
