package linker

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/core/load"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/applier"
	"github.com/pegasuskv/pegasus/internal/admin"
)

func TestLoadWaitsForNoLostCluster(t *testing.T) {
	var l Linker
	l.tables.Store(&[]metaapi.Table{{ID: 1, Inbound: []metaapi.Inbound{{Link: "l", Follows: 7}}}})
	if _, err := l.RemoteLoad(t.Context(), &intake.Followed{Link: "l"}, intake.Want{Table: 1}); !errors.Is(err, load.ErrRefused) {
		t.Errorf("got %v, which is retried", err)
	}
}

func TestRenameKeepsTheJobOfAFollowedLoad(t *testing.T) {
	for follows, wantErr := range map[string]error{`{"link":"l","load":"a","timetag":7}`: nil, `{"link":"l","load":"b","timetag":7}`: applier.ErrNoLoad} {
		control := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				w.WriteHeader(http.StatusBadRequest)
				fmt.Fprint(w, `{"code":"ERR_INVALID_PARAMETERS","error":"a job with this id exists"}`)
				return
			}
			fmt.Fprintf(w, `{"kind":%q,"phase":"done","spec":{"table":"staging","follow":%s}}`, intake.FollowKind, follows)
		}))
		defer control.Close()
		var l Linker
		l.opts.Control = func(d time.Duration) *admin.HTTP {
			return &admin.HTTP{Members: []string{control.Listener.Addr().String()}, Timeout: d}
		}
		ended, err := l.follow(applier.Job{Link: "l", Table: 1, TableName: "live"})(t.Context(), &stream.Load{ID: "a", Timetag: 7})
		if !errors.Is(err, wantErr) || ended != (wantErr == nil) {
			t.Errorf("with a job for %s: ended %t, %v", follows, ended, err)
		}
	}
}
