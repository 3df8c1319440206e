package hdfs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/colinmarc/hdfs/v2"

	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
)

// sharedClients bounds the NameNode connections of a shared session. The library makes one call at a time
// on each, so a call that hangs blocks only its own.
const sharedClients = 4

// session is the clients of one cluster and user. It is safe for concurrent use.
type session struct {
	opts *resolved       // of its first store; only what sessionKey has is used
	life context.Context // ends with its last store
	end  context.CancelFunc

	lastBlocks sync.Map       // the ExtendedBlockProto of each file that is being closed, by path
	slots      chan struct{}  // has an element for each client in use
	closing    sync.WaitGroup // broken clients

	mu        sync.Mutex // guards what follows
	idle      []*client
	refusal   error // of the last attempt to connect that failed
	refusedAt time.Time

	key    string
	stores int // guarded by sessionsMu
}

var (
	sessionsMu sync.Mutex // guards sessions
	sessions   = map[string]*session{}
)

// sessionKey is equal for options that would make equal connections.
func (r *resolved) sessionKey() string {
	return fmt.Sprintf("%#v", []any{r.client, r.Kerberos, r.protection, r.CallTimeout})
}

// joinSession returns the session of a new store, which calls leave.
func joinSession(r *resolved) *session {
	sessionsMu.Lock()
	defer sessionsMu.Unlock()
	key, clients := "", 1
	if r.Shared {
		key, clients = r.sessionKey(), sharedClients
	}
	s := sessions[key]
	if s == nil {
		s = &session{opts: r, key: key, slots: make(chan struct{}, clients)}
		s.life, s.end = context.WithCancel(context.Background())
	}
	s.stores++
	if r.Shared {
		sessions[key] = s
	}
	return s
}

// leave closes the clients after the last store. No call of the store may be running.
func (s *session) leave() (err error) {
	sessionsMu.Lock()
	s.stores--
	last := s.stores == 0
	if last {
		delete(sessions, s.key)
	}
	sessionsMu.Unlock()
	if !last {
		return nil
	}
	s.end()
	errs := make([]error, len(s.idle))
	for i, c := range s.idle {
		s.closing.Go(func() { errs[i] = c.close() })
	}
	s.closing.Wait()
	return errors.Join(errs...)
}

// with lends fn a client, as soon as one is free. An open file goes on using its client afterwards.
// ctx ends only the wait.
func (s *Store) with(ctx context.Context, fn func(*client) error) error {
	asked := time.Now()
	select {
	case s.session.slots <- struct{}{}:
		defer func() { <-s.session.slots }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	c, err := s.session.take(s.life, asked)
	if err != nil {
		return err
	}
	defer s.session.put(c)
	return c.check(fn(c))
}

// take returns an idle client, or else connects unless the store has ended. An attempt at a NameNode that hangs
// takes long, so whoever waited for one that failed does not make another.
func (s *session) take(store context.Context, asked time.Time) (*client, error) {
	if c, err := s.takeIdle(asked); c != nil || err != nil {
		return c, err
	}
	if store.Err() != nil {
		return nil, fs.ErrClosed
	}
	c, err := s.connect(store)
	if err != nil && store.Err() == nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.refusal, s.refusedAt = err, time.Now()
	}
	return c, err
}

func (s *session) takeIdle(asked time.Time) (c *client, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = slices.DeleteFunc(s.idle, func(c *client) bool {
		broken := c.broken.Load()
		if broken {
			s.closing.Go(func() { _ = c.close() })
		}
		return broken
	})
	if last := len(s.idle) - 1; last >= 0 {
		c, s.idle = s.idle[last], s.idle[:last]
	} else if s.refusedAt.After(asked) {
		err = s.refusal
	}
	return c, err
}

func (s *session) put(c *client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = append(s.idle, c)
}

// client is a connection of the library with what we need beside it.
type client struct {
	*hdfs.Client
	namenode namenode
	defaults hdfs.ServerDefaults
	made     time.Time
	broken   atomic.Bool // replace it
	logout   func()
	key      transferKey
	tooWeak  atomic.Pointer[error] // why a NameNode was refused: the library keeps only the text

	stopRenewing func()
}

func (c *client) close() error {
	c.stopRenewing()
	err := c.Client.Close()
	c.logout()
	if c.broken.Load() {
		return nil // its connection is closed already
	}
	return err
}

// check marks the client as broken if its NameNodes are all out of reach: a new one asks them at once, this one after 5 s.
func (c *client) check(err error) error {
	if noNamenode(err) {
		c.broken.Store(true)
	}
	return err
}

// connect makes a client. ctx ends the search for the active NameNode.
func (s *session) connect(ctx context.Context) (_ *client, err error) {
	c := &client{made: time.Now(), logout: func() {}}
	login, err := hadoop.Kerberos(s.opts.Kerberos).Login()
	if errors.Is(err, fs.ErrNotExist) { // a missing keytab must not pass for a missing file in HDFS
		return nil, permanent(errors.New(err.Error()))
	} else if err != nil {
		return nil, err
	}
	options := s.opts.client
	if login != nil {
		options.User, c.logout = login.Credentials.UserName()+"@"+login.Credentials.Realm(), login.Destroy
	}
	defer func() {
		if err != nil {
			c.logout()
		}
		if refused := c.tooWeak.Load(); refused != nil && noNamenode(err) {
			err = *refused
		}
		err = explainFirstCall(err)
	}()
	if options.Addresses, err = s.activeFirst(ctx, c, login, options); err != nil {
		return nil, err
	}
	options.NamenodeDialFunc = func(ctx context.Context, _, address string) (net.Conn, error) {
		conn, err := s.dialNameNode(ctx, c, login, address)
		if err != nil {
			return nil, err
		}
		return amendingConn{conn, s}, nil
	}
	options.DatanodeDialFunc = func(ctx context.Context, _, address string) (net.Conn, error) {
		conn, err := s.dialDataNode(ctx, c, address)
		if err != nil {
			return nil, err
		}
		return &watchedConn{Conn: conn, session: s, first: address}, nil
	}
	if c.Client, err = hdfs.NewClient(options); err != nil {
		return nil, err
	}
	// The library fetches these at first use without a lock. Without Kerberos this is the first answer of a NameNode: from one that stands still only the
	// next call goes on to another one, and a new client would begin with it again.
	for range options.Addresses {
		if c.defaults, err = c.ServerDefaults(); err == nil {
			c.broken.Store(false)
			break
		}
	}
	if err == nil && c.defaults.EncryptDataTransfer {
		err = hideEncryption(c.Client)
	}
	if err == nil {
		c.namenode, err = namenodeOf(c.Client)
	}
	if err != nil {
		_ = c.Client.Close()
		return nil, err
	}
	c.stopRenewing = renewLeases(c)
	return c, nil
}
