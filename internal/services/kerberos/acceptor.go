package kerberos

import (
	"sync"
	"time"
)

// checkInterval is the shortest time between two reads of the keytab.
const checkInterval = time.Second

// Acceptor authenticates clients with the keys in a keytab. It is safe for concurrent use, starts
// no goroutine and needs no closing. A process should have only one, as it holds the replay cache.
type Acceptor struct {
	file    string
	replays replayCache

	mu      sync.Mutex // guards the fields below
	keys    serviceKeys
	err     error
	checked time.Time
}

// Open reads a keytab. The Acceptor reads it again when it is used, at most once a second; while
// the file is unusable, the previous keys stay in use.
func Open(keytabFile string) (*Acceptor, error) {
	keys, err := readKeytab(keytabFile)
	if err != nil {
		return nil, err
	}
	return &Acceptor{file: keytabFile, keys: keys, checked: time.Now()}, nil
}

// Begin starts the negotiation of one connection.
func (a *Acceptor) Begin() *Negotiation { return &Negotiation{acceptor: a} }

// Err returns why the keytab file is unusable now, or nil.
func (a *Acceptor) Err() error {
	_, err := a.current()
	return err
}

// current returns the last usable keys, and what is wrong with the file if it no longer holds them.
func (a *Acceptor) current() (serviceKeys, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if time.Since(a.checked) >= checkInterval {
		var keys serviceKeys
		if keys, a.err = readKeytab(a.file); a.err == nil {
			a.keys = keys
		}
		a.checked = time.Now()
	}
	return a.keys, a.err
}
