package services

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// MetricsPeriod is how long a daemon of HDFS may answer with cached counters.
const MetricsPeriod = time.Second

func writeMetricsPeriod(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	setting := fmt.Appendf(nil, "*.period=%d\n", MetricsPeriod/time.Second)
	return os.WriteFile(filepath.Join(dir, "hadoop-metrics2.properties"), setting, 0o644)
}

// Syncs is how often all DataNodes together have synced a block at a client's request.
func (h *HDFS) Syncs(ctx context.Context) (sum int, err error) {
	for _, web := range h.dataWebs {
		bean, err := readBean[struct{ FsyncCount int }](ctx, web, "service=DataNode,name=DataNodeActivity*")
		if err != nil {
			return 0, err
		}
		sum += bean.FsyncCount
	}
	return sum, nil
}

// readBean asks the web server of a daemon for the first JMX bean that matches a query.
func readBean[T any](ctx context.Context, web, query string) (bean T, err error) {
	data, err := harness.Get(ctx, "http://"+web+"/jmx?qry=Hadoop:"+query)
	if err != nil {
		return bean, err
	}
	var all struct{ Beans []T }
	if err := json.Unmarshal(data, &all); err != nil || len(all.Beans) == 0 {
		return bean, fmt.Errorf("%s does not show %s yet: %.200s", web, query, data)
	}
	return all.Beans[0], nil
}
