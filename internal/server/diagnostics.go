package server

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
	"github.com/pegasuskv/pegasus/internal/services/protection/diagnosis"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// consoleRows is how many rows each list of the traffic route has.
const consoleRows = 20

// clusterRoutes adds the routes that this member answers by asking all nodes.
func (s *Server) clusterRoutes(mux *http.ServeMux) {
	admin.HealthRoute.Serve(mux, writeAnswer, shared(func(ctx context.Context) (admin.Health, error) {
		own := s.control(ownTimeout)
		survey, err := health.TakeSurvey(ctx, own)
		if err != nil {
			return admin.Health{}, err
		}
		return diagnosis.Health(ctx, survey, own), nil
	}))
	admin.OverviewRoute.Serve(mux, writeAnswer, shared(func(ctx context.Context) (admin.Overview, error) {
		f, err := readFacts(ctx, s.control, s.metas())
		if err != nil {
			return admin.Overview{}, err
		}
		return f.Overview(), nil
	}))
	admin.SiteSettingsRoute.Serve(mux, writeAnswer, shared(func(ctx context.Context) (admin.SiteSettings, error) {
		return s.security.siteSettings(ctx, s.control(ownTimeout))
	}))
	admin.TrafficRoute.Serve(mux, writeAnswer, shared(func(ctx context.Context) (admin.Traffic, error) {
		return admin.GatherTraffic(ctx, s.control(ownTimeout), admin.TrafficQuery{Rows: consoleRows, History: true})
	}))
}

// sharedFor is how long callers share an answer, so that many open consoles cost no more than one.
const sharedFor = time.Second

// shared returns the handler of a route whose answer is the same for all callers.
func shared[R any](read func(context.Context) (R, error)) func(*http.Request, routes.None) (R, error) {
	var (
		mu   sync.Mutex // guards what follows; held during read
		at   time.Time
		body R
		err  error
	)
	return func(r *http.Request, _ routes.None) (R, error) {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(at) > sharedFor {
			body, err = read(r.Context())
			if r.Context().Err() == nil { // else its caller has spoilt it
				at = time.Now()
			}
		}
		return body, err
	}
}

// serveKnownNodes lets pegasus debug bundle find all nodes without a control plane.
func (s *Server) serveKnownNodes(w http.ResponseWriter, _ *http.Request) {
	list := []admin.KnownNode{}
	for _, m := range s.live.get().Meta.Members {
		list = append(list, admin.KnownNode{Node: m.ID, Meta: m.Client})
	}
	for _, m := range s.book.Metas() {
		list = append(list, admin.KnownNode{Node: uint32(m.Node), Meta: m.ClientAddr})
	}
	for _, n := range s.book.Nodes() {
		list = append(list, admin.KnownNode{Node: uint32(n.Node), Data: n.ClientAddr})
	}
	serving.JSON(w, http.StatusOK, list)
}
