package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

const (
	requestTimeout = 5 * time.Second // shorter than a failover, so callers see status 503 during one
	maxOrderBytes  = 64 << 10
)

var errConflict = errors.New("another order has this id")

type service struct {
	orders *client.Table
	cache  atomic.Pointer[sync.Map] // from id to order; a real service would limit its size
}

func newService() *service {
	s := &service{}
	s.cache.Store(new(sync.Map))
	return s
}

// onMove drops the cache after a failover, because the new writer may lack the last orders of the old one.
func (s *service) onMove(m client.Move) {
	if !m.Complete {
		s.cache.Store(new(sync.Map))
		log.Printf("table %s has moved from %s to %s: dropped the cache", m.Table, m.From, m.To)
	}
}

func (s *service) load(ctx context.Context, id string) (order []byte, cached bool, err error) {
	// Take the cache before the read, so that a late answer of the old writer cannot enter the new cache.
	cache := s.cache.Load()
	if order, ok := cache.Load(id); ok {
		return order.([]byte), true, nil
	}
	if order, err = s.orders.Get(ctx, []byte(id), nil); err == nil {
		cache.Store(id, order)
	}
	return order, false, err
}

// store writes an order unless its id is taken. That condition makes it safe to repeat a write whose outcome is
// unknown: the repetition cannot overwrite anything, and it returns what an earlier attempt has stored.
func (s *service) store(ctx context.Context, id string, order []byte) error {
	absent := client.Check{Type: client.CheckAbsent, ReturnValue: true}
	for {
		found, err := s.orders.CheckAndSet(ctx, []byte(id), absent, nil, order)
		switch {
		case errors.Is(err, client.ErrOutcomeUnknown) && ctx.Err() == nil:
			log.Printf("order %s may or may not be stored: repeating the write", id)
		case errors.Is(err, client.ErrConditionFailed) && bytes.Equal(found.Value, order):
			return nil
		case errors.Is(err, client.ErrConditionFailed):
			return errConflict
		default:
			return err
		}
	}
}

func (s *service) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /orders/{id}", s.get)
	mux.HandleFunc("PUT /orders/{id}", s.put)
	return mux
}

func (s *service) get(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	order, cached, err := s.load(ctx, r.PathValue("id"))
	if err != nil {
		fail(w, err)
		return
	}
	if cached {
		w.Header().Set("X-Cache", "hit")
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Write(order)
}

func (s *service) put(w http.ResponseWriter, r *http.Request) {
	order, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxOrderBytes))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	if err := s.store(ctx, r.PathValue("id"), order); err != nil {
		fail(w, err)
		return
	}
	io.WriteString(w, "stored")
}

func fail(w http.ResponseWriter, err error) {
	switch {
	case errors.Is(err, client.ErrNotFound):
		http.Error(w, "no such order", http.StatusNotFound)
	case errors.Is(err, errConflict):
		http.Error(w, err.Error(), http.StatusConflict)
	case errors.Is(err, client.ErrOutcomeUnknown), errors.Is(err, client.ErrUnavailable),
		errors.Is(err, client.ErrDisabled), errors.Is(err, client.ErrBusy), errors.Is(err, context.DeadlineExceeded):
		// A write may still take effect, so the caller must repeat it with the same id.
		http.Error(w, "repeat the request", http.StatusServiceUnavailable)
	default:
		log.Print(err)
		http.Error(w, "internal error", http.StatusInternalServerError)
	}
}
