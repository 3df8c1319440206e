package server

import (
	"encoding/json"
	"net/http"

	"github.com/pegasuskv/pegasus/core/node"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// withCopies adds the routes of admin.HTTP.Readable and VerifyCopies to the data listener.
func (s *Server) withCopies(n *node.Node, next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", next)
	mux.Handle("POST "+salvage.Path, answering(s.host.Readable))
	mux.Handle("POST "+admin.VerifyCopiesPath, answering(func(nodes *[]uint32) (admin.VerifiedCopies, error) { return n.VerifyCopies(*nodes), nil }))
	return mux
}

// maxQueryBytes has room for a range of the longest keys.
const maxQueryBytes = 1 << 20

func answering[Q, A any](answer func(*Q) (A, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var q Q
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxQueryBytes)).Decode(&q); err != nil {
			serving.JSON(w, http.StatusBadRequest, admin.Failure{Error: "read the request: " + err.Error()})
		} else if a, err := answer(&q); err != nil {
			serving.JSON(w, http.StatusConflict, admin.Failure{Error: err.Error()})
		} else {
			serving.JSON(w, http.StatusOK, a)
		}
	}
}
