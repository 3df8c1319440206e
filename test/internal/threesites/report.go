package threesites

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"
)

// row is a line of the drill's table.
type row struct {
	measure, result, target string
	met                     bool
}

// statistic is a quantile of samples.
type statistic struct {
	name     string
	quantile float64
}

var median, worst = statistic{"median", 0.5}, statistic{"worst", 1}

func (s statistic) of(samples []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(samples))[int(s.quantile*float64(len(samples)-1))]
}

func milliseconds(d time.Duration) string { return fmt.Sprintf("%.1f ms", d.Seconds()*1000) }

// timeRow holds one statistic of samples to a target.
func timeRow(measure string, samples []time.Duration, s statistic, target time.Duration) row {
	result := fmt.Sprintf("median %s, worst %s", milliseconds(median.of(samples)), milliseconds(worst.of(samples)))
	return row{measure, result, s.name + " " + milliseconds(target), s.of(samples) <= target}
}

func errorRow(measure string, count int) row { return row{measure, fmt.Sprint(count), "0", count == 0} }

// report prints the table, and fails if a target was missed.
func report(rows []row, out io.Writer) (err error) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\nMEASURE\tRESULT\tTARGET\tMET")
	for _, r := range rows {
		met := "yes"
		if !r.met {
			met, err = "NO", errors.New("a target was missed")
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", r.measure, r.result, r.target, met)
	}
	return errors.Join(err, table.Flush())
}
