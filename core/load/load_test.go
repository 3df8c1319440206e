package load

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// Ids and hashes become file names.
func TestNamesAreChecked(t *testing.T) {
	for id, valid := range map[string]bool{
		"Load_1.b-c": true, strings.Repeat("a", 64): true, strings.Repeat("a", 65): false,
		"": false, "..": false, ".a": false, "a/b": false, "a b": false, "é": false,
	} {
		if err := CheckID(id); (err == nil) != valid {
			t.Errorf("id %q: %v", id, err)
		}
	}
	for f, valid := range map[File]bool{
		{"0123456789abcdef", 1}: true, {"0123456789abcdef", 0}: false, {"0123456789ABCDEF", 1}: false,
		{"0123456789abcd", 1}: false, {"../../../../../x", 1}: false,
	} {
		if err := f.Check(); (err == nil) != valid {
			t.Errorf("file %v: %v", f, err)
		}
	}
}

// The codes are exchanged between nodes of different releases.
func TestErrorsCrossTheNetwork(t *testing.T) {
	send := func(err error) (code string, received error) {
		var sent, got Reply
		sent.SetError(fmt.Errorf("context: %w", err))
		raw, err := json.Marshal(sent)
		if err := errors.Join(err, json.Unmarshal(raw, &got)); err != nil {
			t.Fatal(err)
		}
		return got.Code, got.err()
	}
	for want, sent := range map[string]error{
		"other-load": ErrOther, "overrun": ErrOverrun, "refused": ErrRefused, "lost": ErrLost,
		"unsealed": ErrUnsealed, "restarted": ErrRestarted,
	} {
		if code, err := send(sent); code != want || !errors.Is(err, sent) || !isFinal(err) {
			t.Errorf("%s arrives with code %q as %v", want, code, err)
		}
	}
	var late *LateError
	if code, err := send(&LateError{Newest: 9}); code != "late" || !errors.As(err, &late) || late.Newest != 9 {
		t.Errorf("a late start arrives with code %q as %v", code, err)
	}
	for _, sent := range []error{ErrUnknown, ErrMissing} {
		if _, err := send(sent); err == nil || isFinal(err) {
			t.Errorf("%v arrives as %v, want an error that is retried", sent, err)
		}
	}
}
