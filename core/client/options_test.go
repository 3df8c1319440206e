package client_test

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"iter"
	"maps"
	"net"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
)

// This file checks that no option is ignored. Its cases are in optioncases_test.go.

// Each field, set alone, must change the result or the stored rows, or be refused before any effect.
func TestEveryOptionHasAnEffect(t *testing.T) {
	for _, c := range optionCases() {
		t.Run(c.name(), func(t *testing.T) {
			for _, complaint := range c.complaints(t) {
				t.Error(complaint)
			}
		})
	}
}

func TestEveryOptionHasACase(t *testing.T) {
	takers, constructors := declaredOptions(t)
	var cases []string
	for _, c := range optionCases() {
		cases = append(cases, c.name())
	}
	slices.Sort(cases)
	wantSame(t, "optionCases", slices.Compact(cases), takers)
	wantSame(t, "writeOptions", slices.Sorted(maps.Keys(writeOptions)), constructors)
}

func wantSame(t *testing.T, list string, listed, declared []string) {
	t.Helper()
	for _, name := range declared {
		if !slices.Contains(listed, name) {
			t.Errorf("%s has no case: add it to %s", name, list)
		}
	}
	for _, name := range listed {
		if !slices.Contains(declared, name) {
			t.Errorf("%s is not declared: remove it from %s", name, list)
		}
	}
}

func TestPlantedOptionFaultsAreFound(t *testing.T) {
	type unknown struct{ Limit int }
	scan := func(w *world, o client.ScanOptions) any { return w.scanned(w.table.ScanAll(w.ctx, o)) }
	for want, c := range map[string]optionCase{
		"WithTTL is ignored": takes("ScanAll", client.ScanOptions{}, func(w *world, o client.ScanOptions) any {
			o.WithTTL = false
			return scan(w, o)
		}),
		"NoValues is refused after an effect": takes("ScanAll", client.ScanOptions{}, func(w *world, o client.ScanOptions) any {
			if o.NoValues {
				return w.results(w.table.Delete(w.ctx, b("h0"), b("s0")), client.ErrInvalid)
			}
			return scan(w, o)
		}),
		"Parallel has an effect": takes("ScanAll", client.ScanOptions{}, scan).except("planted", "Parallel"),
		"Limit has no sample":    takes("Get", unknown{}, func(*world, unknown) any { return nil }),
	} {
		if got := c.complaints(t); len(got) != 1 || !strings.HasPrefix(got[0], want) {
			t.Errorf("got %q, want only %q", got, want)
		}
	}
}

// optionCase is one function or method, with one type of option that it takes.
type optionCase struct {
	method   string
	base     any // the option, with only the fields that the call needs
	call     func(w *world, option any) (result any)
	harmless map[string]string // why a field has no effect here
	paced    []string          // fields that change only the number or the timing of requests
}

func takes[T any](method string, base T, call func(*world, T) any) optionCase {
	return optionCase{
		method: method, base: base, call: func(w *world, option any) any { return call(w, option.(T)) },
		harmless: map[string]string{}, paced: []string{"BatchRows", "Parallel", "BatchParallel"},
	}
}

// except lists fields that cannot make the result wrong.
func (c optionCase) except(reason string, fields ...string) optionCase {
	for _, field := range fields {
		c.harmless[field] = reason
	}
	return c
}

func (c optionCase) pacedBy(fields ...string) optionCase {
	c.paced = fields
	return c
}

func (c optionCase) name() string {
	return fmt.Sprintf("%s(%s)", c.method, strings.TrimPrefix(fmt.Sprintf("%T", c.base), "[]"))
}

func (c optionCase) complaints(t *testing.T) (all []string) {
	first, second := c.run(t, c.base), c.run(t, c.base)
	for field, option := range variants(c.base) {
		if option == nil {
			all = append(all, field+" has no sample: add one to samples")
			continue
		}
		paced := slices.Contains(c.paced, field)
		base := first.compared(paced)
		got := c.run(t, option).compared(paced)
		switch reason := c.harmless[field]; {
		case base.refused || base != second.compared(paced):
			return []string{fmt.Sprintf("the call must succeed, and twice in the same way:\n%+v\n%+v", first, second)}
		case got.refused && got.wrote:
			all = append(all, field+" is refused after an effect")
		case got == base && reason == "":
			all = append(all, field+" is ignored: honour it or refuse it")
		case got != base && reason != "":
			all = append(all, fmt.Sprintf("%s has an effect: remove its exception %q", field, reason))
		}
	}
	return all
}

// variants yields the name of each field, and a copy of base in which it has its sample, or nil.
func variants(base any) iter.Seq2[string, any] {
	return func(yield func(string, any) bool) {
		if list, ok := base.([]client.WriteOption); ok {
			for name, option := range writeOptions {
				if !yield(name, append(slices.Clip(list), option)) {
					return
				}
			}
			return
		}
		for field, v := range withEachField(reflect.ValueOf(base)) {
			var option any
			if v.IsValid() {
				option = v.Interface()
			}
			if !yield(field, option) {
				return
			}
		}
	}
}

// withEachField returns copies of a struct, by the name of the field that differs. It descends into
// structs of the SDK, and into the first element of a list of them. A missing sample gives the zero Value.
func withEachField(base reflect.Value) map[string]reflect.Value {
	all := map[string]reflect.Value{}
	for f := range base.Type().Fields() {
		add := func(name string, value reflect.Value) {
			all[name] = value
			if value.IsValid() {
				all[name] = reflect.New(base.Type()).Elem()
				all[name].Set(base)
				all[name].FieldByIndex(f.Index).Set(value)
			}
		}
		add(f.Name, reflect.ValueOf(samples[base.Type().String()+"."+f.Name]))
		switch inner := base.FieldByIndex(f.Index); {
		case isSDKStruct(f.Type):
			for name, value := range withEachField(inner) {
				add(f.Name+"."+name, value)
			}
		case f.Type.Kind() == reflect.Slice && isSDKStruct(f.Type.Elem()) && inner.Len() > 0:
			for name, value := range withEachField(inner.Index(0)) {
				if value.IsValid() {
					value = reflect.AppendSlice(reflect.Append(reflect.Zero(f.Type), value), inner.Slice(1, inner.Len()))
				}
				add(f.Name+"."+name, value)
			}
		}
	}
	return all
}

func isSDKStruct(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && strings.HasPrefix(t.PkgPath(), reflect.TypeFor[client.Row]().PkgPath())
}

// observation is all that a call has done.
type observation struct {
	result, rows, callbacks string
	pace                    string
	refused, wrote          bool
}

// compared omits the pace unless it matters, so that it cannot pass for the effect of another field.
func (o observation) compared(paced bool) observation {
	if !paced {
		o.pace = ""
	}
	return o
}

// run makes the call in a new world, on simulated time.
func (c optionCase) run(t *testing.T, option any) (o observation) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		callbacks.Clear()
		o.result = fmt.Sprint(c.call(w, option))
		w.cluster.SetFault(nil)
		w.mu.Lock()
		o.pace = fmt.Sprintf("%d requests at %d times", len(w.requests), len(slices.Compact(w.requests)))
		o.wrote = w.wrote
		w.mu.Unlock()
		callbacks.Range(func(name, _ any) bool {
			o.callbacks += name.(string)
			return true
		})
		o.refused = w.refused
		o.rows = w.rows()
		o.wrote = o.wrote || o.rows != w.before
	})
	return o
}

// callbacks has the names of the samples that were called.
var callbacks sync.Map

// world is a cluster in memory. Its table "t" has the hash keys h0 to h7 with the sort keys s0 to s3,
// and all rows but s1 expire. Its tables "places" and "index" are empty.
type world struct {
	t       *testing.T
	ctx     context.Context
	listen  func(string) (net.Listener, error)
	dial    func(context.Context, string) (net.Conn, error)
	cluster *clienttest.Cluster
	client  *client.Client
	table   *client.Table
	before  string // the rows before the call
	refused bool   // a result matched ErrInvalid

	mu       sync.Mutex // guards what follows
	requests []time.Time
	wrote    bool
}

func newWorld(t *testing.T) *world {
	time.Sleep(time.Until(tomorrow.AddDate(0, 0, -1))) // simulated time begins before the earliest expiry
	w := &world{t: t, ctx: t.Context()}
	w.listen, w.dial = client.MemNet()
	w.cluster, w.client = start(t, clienttest.Options{Listen: w.listen}, client.Options{Dial: w.dial})
	must(t, errors.Join(w.cluster.CreateTable("places", 2), w.cluster.CreateTable("index", 2)))
	w.table = w.open("t")
	w.arrange(func() {
		for h := range 8 {
			hashKey := fmt.Appendf(nil, "h%d", h)
			var rows []client.KeyValue
			for _, sortKey := range bs("s0", "s2", "s3") {
				rows = append(rows, client.KeyValue{SortKey: sortKey, Value: b("010")})
			}
			must(t, w.table.MultiSet(w.ctx, hashKey, rows, client.WithTTL(time.Hour)))
			must(t, w.table.Set(w.ctx, hashKey, b("s1"), b("010")))
		}
	})
	return w
}

// arrange makes requests that do not count as effects of the call.
func (w *world) arrange(prepare func()) {
	w.cluster.SetFault(nil)
	prepare()
	w.before = w.rows()
	w.cluster.SetFault(w.record)
}

func (w *world) open(name string) *client.Table {
	table, err := w.client.Table(w.ctx, name)
	must(w.t, err)
	return table
}

// record delays each request to a node, so that only concurrent requests arrive at the same time.
func (w *world) record(r clienttest.Request) clienttest.Action {
	if r.Meta || r.Name == wire.RPCClearScanner {
		return clienttest.Action{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.requests = append(w.requests, time.Now())
	w.wrote = w.wrote || r.Name == wire.RPCPut || r.Name == wire.RPCMultiPut
	return clienttest.Action{Delay: 10 * time.Millisecond}
}

func (w *world) rows() (all string) {
	for _, name := range []string{"t", "places", "index"} {
		all += w.scanned(w.open(name).ScanAll(w.ctx, client.ScanOptions{WithTTL: true}))
	}
	return all
}

// results describes the results of a call, and notes a refusal.
func (w *world) results(all ...any) string {
	for _, result := range all {
		if err, ok := result.(error); ok && errors.Is(err, client.ErrInvalid) {
			w.refused = true
		}
	}
	return fmt.Sprint(all...)
}

// scanned describes the rows of scans, in an order that does not depend on theirs.
func (w *world) scanned(scans ...iter.Seq2[client.Row, error]) string {
	var all []string
	for _, scan := range scans {
		for row, err := range scan {
			all = append(all, w.results(row, err))
		}
	}
	slices.Sort(all)
	return fmt.Sprint(all)
}

func (w *world) ranged(rows iter.Seq2[client.KeyValue, error]) (all []string) {
	for row, err := range rows {
		all = append(all, w.results(row, err))
	}
	return all
}

// notOptions are the structs that only name a row or a place, or carry a value.
var notOptions = []string{"client.Key", "client.KeyValue", "geo.Point"}

// declaredOptions reads the SDK's source. It returns each exported function with each type of option
// that it takes, named as by optionCase.name, and the functions that return a WriteOption.
func declaredOptions(t *testing.T) (takers, constructors []string) {
	files := sourceFiles(t)
	options := map[string]bool{}
	for _, file := range files {
		for n := range ast.Preorder(file) {
			if spec, ok := n.(*ast.TypeSpec); ok && isOption(spec) {
				name := file.Name.Name + "." + spec.Name.Name
				options[name] = !slices.Contains(notOptions, name)
			}
		}
	}
	for _, file := range files {
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || !f.Name.IsExported() {
				continue
			}
			pkg := file.Name.Name
			owner := pkg
			if f.Recv != nil {
				owner = inputTypes(pkg, f.Recv)[0]
				if _, name, _ := strings.Cut(owner, "."); !ast.IsExported(name) {
					continue
				}
			}
			for _, name := range inputTypes(pkg, f.Type.Params) {
				if options[name] {
					takers = append(takers, fmt.Sprintf("%s.%s(%s)", strings.TrimPrefix(owner, "client."), f.Name.Name, name))
				}
			}
			if f.Type.Results != nil && slices.Contains(inputTypes(pkg, f.Type.Results), "client.WriteOption") {
				constructors = append(constructors, f.Name.Name)
			}
		}
	}
	return takers, constructors
}

func sourceFiles(t *testing.T) (files []*ast.File) {
	for _, pattern := range []string{"*.go", "*/*.go"} {
		paths, err := filepath.Glob(pattern)
		must(t, err)
		for _, path := range paths {
			if strings.HasSuffix(path, "_test.go") || filepath.Dir(path) == "clienttest" {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
			must(t, err)
			files = append(files, file)
		}
	}
	return files
}

// isOption reports whether an exported type is a function, or a struct with an exported field.
func isOption(spec *ast.TypeSpec) bool {
	switch typ := spec.Type.(type) {
	case *ast.FuncType:
		return spec.Name.IsExported()
	case *ast.StructType:
		return spec.Name.IsExported() && slices.ContainsFunc(typ.Fields.List, func(f *ast.Field) bool {
			return slices.ContainsFunc(f.Names, (*ast.Ident).IsExported)
		})
	}
	return false
}

// inputTypes returns the named types in a list of parameters. Of a callback, it returns those that
// carry data back: its results and its pointers.
func inputTypes(pkg string, params *ast.FieldList) (names []string) {
	var visit func(ast.Node) bool
	visit = func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Field:
			ast.Inspect(n.Type, visit)
		case *ast.SelectorExpr:
			names = append(names, fmt.Sprint(n.X, ".", n.Sel))
		case *ast.Ident:
			names = append(names, pkg+"."+n.Name)
		case *ast.FuncType:
			for _, param := range n.Params.List {
				if pointer, ok := param.Type.(*ast.StarExpr); ok {
					ast.Inspect(pointer, visit)
				}
			}
			if n.Results != nil {
				ast.Inspect(n.Results, visit)
			}
		default:
			return true
		}
		return false
	}
	ast.Inspect(params, visit)
	return names
}
