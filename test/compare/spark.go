package main

import (
	"fmt"
	"os/exec"
	"regexp"
	"strconv"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

var sparkGroup = &group{Title: "Spark", About: `The connector runs in Spark's local mode, on a one-partition backup of 100-byte rows in local files.
Rates are per CPU second of the whole process, including copying and hashing, in the best of four
rounds. The exporter is the Parquet export of the same backup, which also writes the rows.`}

// sparkRows are about the connector.
var sparkRows = []row{{name: "spark", what: "Spark", special: measureSpark, group: sparkGroup}}

const sparkTableRows = 2_000_000

var reportedRate = regexp.MustCompile(`report: (.+): (\d+) rows per second and core`)

// measureSpark has the connector's tests measure, which know how to make a backup and to start a Spark.
func measureSpark(r *runner, w *row) (*Special, error) {
	return watched("make bench ROWS="+w.name, func(got *Special) error {
		cmd := exec.CommandContext(r.ctx, "go", "test", "-count=1", "-v", "-run", "^TestConnector$", "./spark", "-spark.rows", strconv.Itoa(sparkTableRows))
		out, err := harness.Output(cmd)
		if err == nil {
			got.Figures, err = sparkFigures(string(out))
		}
		return err
	})
}

// sparkFigures reads what the tests have printed.
func sparkFigures(out string) ([]Figure, error) {
	const read, exported = "read all columns", "the exporter"
	var figures []Figure
	rates := map[string]float64{}
	for _, m := range reportedRate.FindAllStringSubmatch(out, -1) {
		rate, err := strconv.ParseFloat(m[2], 64)
		if err != nil {
			return nil, err
		}
		f := Figure{What: m[1], Value: rate, Unit: "rows/s and core"}
		figures, rates[f.What] = append(figures, f), rate
	}
	if rates[read] == 0 || rates[exported] == 0 {
		return nil, fmt.Errorf("want the rates of %q and %q in the output of the connector's tests: %s", read, exported, out)
	}
	return append(figures, Figure{What: read + ", relative to " + exported, Value: rates[read] / rates[exported], Unit: "x"}), nil
}
