package link

import (
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/protection/diagnosis"
)

func TestWhyDoesNotInventALag(t *testing.T) {
	running := &admin.LinkSide{State: admin.LinkRunning, Reached: time.Now()}
	source := &diagnosis.End{Link: admin.Link{Out: running}}
	for _, c := range []struct {
		target diagnosis.End
		want   string
	}{
		{diagnosis.End{Err: admin.ErrUnreachable}, "lag unknown"},
		{diagnosis.End{Link: admin.Link{In: &admin.LinkSide{State: admin.LinkUnreported}}}, "lag unknown"},
		{diagnosis.End{Link: admin.Link{In: running}}, "lag 0.0 s"},
	} {
		if got := (WhyView{wording.Diagnose(source, &c.target)}).Table().Rows[0][1]; !strings.HasSuffix(got, c.want) {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}
