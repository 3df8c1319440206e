package main

import (
	"errors"
	"fmt"
	"image/color"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/text"
	"gonum.org/v1/plot/vg"
)

const (
	plotWidth   = 480 * vg.Length(1)
	plotHeight  = 220 * vg.Length(1)
	maxBarWidth = 36 * vg.Length(1)
)

var (
	blue     = color.RGBA{0x1f, 0x66, 0xb0, 0xff}
	paleBlue = color.RGBA{0xb0, 0xcc, 0xe8, 0xff}
	orange   = color.RGBA{0xe0, 0x8a, 0x2c, 0xff}
)

// plots by file name. Each returns nil if its figures are not recorded.
var plots = map[string]func(*Figures) (*plot.Plot, error){
	"jobs": plotJobs, "etcd": plotEtcd, "partitions": plotPartitions, "fill": plotFill, "hbase": plotHBase,
}

// writePlots draws each plot that has figures into dir as NAME.svg, removes the others, and returns which exist.
func writePlots(f *Figures, dir string) (map[string]bool, error) {
	drawn := map[string]bool{}
	for name, draw := range plots {
		file := filepath.Join(dir, name+".svg")
		p, err := draw(f)
		switch {
		case err != nil:
		case p != nil:
			drawn[name], err = true, p.Save(plotWidth, plotHeight, file)
		default:
			if err = os.Remove(file); errors.Is(err, fs.ErrNotExist) {
				err = nil
			}
		}
		if err != nil {
			return nil, fmt.Errorf("plot %s: %w", file, err)
		}
	}
	return drawn, nil
}

func newPlot(title, yLabel string) *plot.Plot {
	p := plot.New()
	p.Title.Text = title
	p.Title.Padding = 8
	p.Y.Label.Text = yLabel
	p.Legend.Top = true
	p.Legend.Left = true
	p.Legend.XOffs = 6
	p.Legend.Padding = 3
	p.Y.Min = 0
	styles := []*text.Style{
		&p.Title.TextStyle, &p.Legend.TextStyle, &p.X.Label.TextStyle, &p.Y.Label.TextStyle, &p.X.Tick.Label, &p.Y.Tick.Label,
	}
	for _, style := range styles {
		style.Font.Variant = "Sans"
	}
	return p
}

// series is one bar in each category.
type series struct {
	name   string
	values []float64
}

// barPlot draws one or two series side by side, with each value above its bar.
func barPlot(title, yLabel string, categories []string, all ...series) (*plot.Plot, error) {
	p, top := newPlot(title, yLabel), 0.0
	barWidth := min(maxBarWidth, plotWidth/vg.Length(3*len(categories)))
	for i, s := range all {
		bars, err := plotter.NewBarChart(plotter.Values(s.values), barWidth)
		if err != nil {
			return nil, err
		}
		bars.Color, bars.LineStyle.Width = []color.Color{blue, orange}[i], 0
		bars.Offset = barWidth * (vg.Length(i) - vg.Length(len(all)-1)/2)
		labels, err := barLabels(s.values, bars.Offset)
		if err != nil {
			return nil, err
		}
		p.Add(bars, labels)
		if len(all) > 1 {
			p.Legend.Add(s.name, bars)
		}
		top = max(top, slices.Max(s.values))
	}
	p.NominalX(categories...)
	// room for the legend
	p.X.Min = -0.5
	p.X.Max = float64(len(categories)) - 0.5
	p.Y.Max = 1.4 * top
	return p, nil
}

func barLabels(values []float64, offset vg.Length) (*plotter.Labels, error) {
	var at plotter.XYLabels
	for x, v := range values {
		at.XYs, at.Labels = append(at.XYs, plotter.XY{X: float64(x), Y: v}), append(at.Labels, number(v))
	}
	labels, err := plotter.NewLabels(at)
	if err != nil {
		return nil, err
	}
	labels.Offset = vg.Point{X: offset, Y: 3}
	for i := range labels.TextStyle {
		labels.TextStyle[i].XAlign, labels.TextStyle[i].Font.Variant = text.XCenter, "Sans"
	}
	return labels, nil
}

// throughputs returns both systems' thousands of operations per second, or false if a row is not recorded.
func throughputs(f *Figures, rows ...string) (ours, rivals []float64, ok bool) {
	for _, row := range rows {
		c := f.comparison(row)
		if c == nil {
			return nil, nil, false
		}
		ours, rivals = append(ours, c.Us()/1000), append(rivals, c.Rival()/1000)
	}
	return ours, rivals, true
}

func plotJobs(f *Figures) (*plot.Plot, error) {
	var names []string
	large, small := series{name: "rows of 1 kB"}, series{name: "rows of 31 bytes"}
	add := func(name, largeRow, smallRow, key string) {
		if l, s := f.figure(largeRow, key).values, f.figure(smallRow, key).values; len(l) > 0 && len(s) > 0 {
			names = append(names, strings.Replace(name, " ", "\n", 1))
			large.values, small.values = append(large.values, middle(l)), append(small.values, middle(s))
		}
	}
	for _, j := range jobs {
		add(j.name, "jobs", "jobs-small", j.key+"-cpu")
	}
	if len(names) == 0 {
		return nil, nil
	}
	add("initial sync", "initial-sync", "sync-small", "cpu")
	return barPlot("CPU time of a job", "seconds per GiB", names, large, small)
}

func plotEtcd(f *Figures) (*plot.Plot, error) {
	ours, rivals, ok := throughputs(f, "write64", "write2048", "read256")
	if !ok {
		return nil, nil
	}
	return barPlot("Throughput with three replicas", "1,000 operations/s",
		[]string{"writes, 64 clients", "writes, 2,048 clients", "reads, 256 clients"}, series{"Pegasus", ours}, series{"etcd", rivals})
}

func plotPartitions(f *Figures) (*plot.Plot, error) {
	ours, _, ok := throughputs(f, "parts1", "parts64", "parts1024")
	if !ok {
		return nil, nil
	}
	return barPlot("Writes by number of partitions, 256 clients", "1,000 writes/s", []string{"1", "64", "1,024"}, series{values: ours})
}

func plotHBase(f *Figures) (*plot.Plot, error) {
	got := f.special("hbase")
	if got == nil {
		return nil, nil
	}
	var categories []string
	ours, theirs := series{name: "Pegasus"}, series{name: "HBase"}
	for i, us := range got.YCSB.Pegasus {
		categories = append(categories, fmt.Sprintf("%s, %s/s", us.Mix, number(us.Rate)))
		ours.values, theirs.values = append(ours.values, us.Fixed.P99), append(theirs.values, got.YCSB.HBase[i].Fixed.P99)
	}
	return barPlot("YCSB: p99 latency at equal load", "ms", categories, ours, theirs)
}

func plotFill(f *Figures) (*plot.Plot, error) {
	got := f.special("fill")
	if got == nil || len(got.Growth.Rates) == 0 {
		return nil, nil
	}
	rates := got.Growth.Rates
	p := newPlot("Write rate while one node is filled", "1,000 rows/s")
	p.X.Label.Text = "seconds"
	window := int(windowOf(float64(len(rates))))
	for _, l := range []struct {
		name   string
		window int
		color  color.Color
	}{{"each second", 1, paleBlue}, {fmt.Sprintf("mean of %d s", window), window, blue}} {
		line, err := plotter.NewLine(movingMean(rates, l.window))
		if err != nil {
			return nil, err
		}
		line.Color = l.color
		p.Add(line)
		p.Legend.Add(l.name, line)
	}
	p.X.Min, p.Y.Max = 0, 1.4*p.Y.Max
	return p, nil
}

// movingMean returns the mean of each window of so many seconds, in thousands, at the window's centre.
func movingMean(rates []int, window int) (points plotter.XYs) {
	for from := 0; from+window <= len(rates); from++ {
		sum := 0
		for _, rate := range rates[from : from+window] {
			sum += rate
		}
		points = append(points, plotter.XY{X: float64(from) + float64(window)/2, Y: float64(sum) / float64(window) / 1000})
	}
	return points
}
