package server

import (
	"net/http"
	"strconv"

	"github.com/pegasuskv/pegasus/core/meta"
	"github.com/pegasuskv/pegasus/internal/basics/serving"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

func loadOptions(cfg *config.Server) meta.LoadOptions {
	return meta.LoadOptions{
		Enabled: cfg.Balance.ByLoad, MinLoad: int64(cfg.Balance.MinLoad), Sustain: cfg.Balance.Sustain,
		Cooldown: cfg.Balance.Cooldown, BytesPerHour: int64(cfg.Balance.BytesPerHour),
	}
}

// serveHotspots answers at admin.HotspotsPath.
func (s *Server) serveHotspots(w http.ResponseWriter, r *http.Request) {
	table, err := strconv.ParseInt(r.FormValue("table_id"), 10, 32)
	switch n := s.data.Load(); {
	case n == nil:
		http.Error(w, "this node has no data role", http.StatusNotFound)
	case err != nil:
		http.Error(w, "table_id: want the id of a table", http.StatusBadRequest)
	default:
		serving.JSON(w, http.StatusOK, n.Hotspots(int32(table)))
	}
}
