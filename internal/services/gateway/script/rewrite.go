package script

import (
	"reflect"
	"slices"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

// The compiler translates some constructs of Lua 5.1 wrongly: after "a, b = b, a" both are b. rewrite
// replaces them by equivalent ones that it gets right. test/redis runs random programs here and in Redis.

// Names of the globals that rewritten code calls. No script can spell them.
const (
	asNumber = "(number)"
	asText   = "(text)"
	modulo   = "(modulo)"
	extend   = "(extend)"
)

var helpers = map[string]lua.LGFunction{
	asNumber: returning(func(L *lua.LState) lua.LValue { return lua.LNumber(numberAt(L, 1)) }),
	asText: returning(func(L *lua.LState) lua.LValue {
		if n, ok := L.Get(1).(lua.LNumber); ok {
			return lua.LString(formatNumber(n, textDigits))
		}
		return L.Get(1)
	}),
	modulo: returning(func(L *lua.LState) lua.LValue { return lua.LNumber(mod(numberAt(L, 1), numberAt(L, 2))) }),
	extend: returning(func(L *lua.LState) lua.LValue { // a table, its length, and further items
		for i := 3; i <= L.GetTop(); i++ {
			L.CheckTable(1).RawSetInt(L.CheckInt(2)+i-2, L.Get(i))
		}
		return L.Get(1)
	}),
}

// rewriter changes the syntax tree of one script in place.
type rewriter struct {
	// recursive has an item for each "local" that is still to come, and says whether "function" follows.
	// The parser gives "local f = function" the same node, although f is not in scope there.
	recursive []bool
}

// rewrite takes a script and its tree.
func rewrite(source string, chunk []ast.Stmt) {
	var r rewriter
	scanner, lexer := parse.NewScanner(strings.NewReader(source), ""), new(parse.Lexer)
	for {
		token, err := scanner.Scan(lexer)
		if err != nil || token.Type < 0 { // it has been parsed, so this is its end
			break
		}
		if lexer.PrevTokenType == parse.TLocal {
			r.recursive = append(r.recursive, token.Type == parse.TFunction)
		}
		lexer.PrevTokenType = token.Type
	}
	r.walk(reflect.ValueOf(chunk))
}

// walk visits nodes in the order of the source, and replaces them from the leaves up.
func (r *rewriter) walk(v reflect.Value) {
	switch v.Kind() {
	case reflect.Slice:
		for i := range v.Len() {
			r.walk(v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type() == reflect.TypeFor[ast.RepeatStmt]() { // its condition is declared before its body
				i = v.NumField() - 1 - i
			}
			if v.Field(i).CanSet() {
				r.walk(v.Field(i))
			}
		}
	case reflect.Pointer:
		r.walk(v.Elem())
	case reflect.Interface:
		if v.IsNil() {
			return
		}
		if local, ok := v.Interface().(*ast.LocalAssignStmt); ok {
			if !r.recursive[0] && len(local.Exprs) == 1 && !hasSeveralValues(local.Exprs[0]) {
				local.Exprs = append(local.Exprs, at(local, &ast.NilExpr{}))
			}
			r.recursive = r.recursive[1:]
		}
		r.walk(v.Elem())
		v.Set(reflect.ValueOf(replacement(v.Interface())))
	}
}

func replacement(node any) any {
	switch n := node.(type) {
	case *ast.AssignStmt:
		return assignInSteps(n)
	case *ast.TableExpr:
		return withIndexes(n)
	case *ast.NumberExpr:
		if value, ok := parseNumber(lua.LString(n.Value)); ok {
			n.Value = strconv.FormatFloat(float64(value), 'e', -1, 64)
		}
	case *ast.WhileStmt:
		n.Stmts = loopBody(n, n.Stmts)
	case *ast.RepeatStmt:
		n.Stmts = loopBody(n, n.Stmts)
	case *ast.GenericForStmt:
		return withThreeValues(n)
	case *ast.NumberForStmt:
		n.Stmts = loopBody(n, n.Stmts)
		n.Init, n.Limit = helperCall(asNumber, n.Init), helperCall(asNumber, n.Limit)
		if n.Step != nil {
			n.Step = helperCall(asNumber, n.Step)
		}
	case *ast.StringConcatOpExpr:
		n.Lhs, n.Rhs = textOperand(n.Lhs), textOperand(n.Rhs)
	case *ast.ArithmeticOpExpr:
		if n.Operator == "%" {
			return helperCall(modulo, n.Lhs, n.Rhs)
		}
	}
	return node
}

// at gives a new node the line of an old one, for error messages.
func at[N ast.PositionHolder](old ast.PositionHolder, node N) N {
	node.SetLine(old.Line())
	node.SetLastLine(old.LastLine())
	return node
}

func helperCall(name string, args ...ast.Expr) ast.Expr {
	return at(args[0], &ast.FuncCallExpr{Func: at(args[0], &ast.IdentExpr{Value: name}), Args: args, AdjustRet: true})
}

func textOperand(e ast.Expr) ast.Expr {
	switch e.(type) {
	case *ast.StringExpr, *ast.StringConcatOpExpr:
		return e
	}
	return helperCall(asText, e)
}

// loopBody begins a body with a variable that a function would capture. Only then does a break close
// the variables of inner blocks. It also keeps the body from starting with a jump, which the compiler
// follows wrongly.
func loopBody(loop ast.Stmt, body []ast.Stmt) []ast.Stmt {
	const name = "(captured)"
	captures := at(loop, &ast.FunctionExpr{ParList: &ast.ParList{}, Stmts: []ast.Stmt{
		at(loop, &ast.ReturnStmt{Exprs: []ast.Expr{at(loop, &ast.IdentExpr{Value: name})}}),
	}})
	return append([]ast.Stmt{
		at(loop, &ast.LocalAssignStmt{Names: []string{name}}),
		at(loop, &ast.IfStmt{Condition: at(loop, &ast.FalseExpr{}), Then: []ast.Stmt{at(loop, &ast.ReturnStmt{Exprs: []ast.Expr{captures}})}}),
	}, body...)
}

// withThreeValues evaluates the iterator of a loop first. The compiler leaves a missing value as it was.
func withThreeValues(loop *ast.GenericForStmt) ast.Stmt {
	iterator := at(loop, &ast.LocalAssignStmt{Names: []string{"(next)", "(state)", "(control)"}, Exprs: loop.Exprs})
	loop.Exprs, loop.Stmts = nil, loopBody(loop, loop.Stmts)
	for _, name := range iterator.Names {
		loop.Exprs = append(loop.Exprs, at(loop, &ast.IdentExpr{Value: name}))
	}
	return at(loop, &ast.DoBlockStmt{Stmts: []ast.Stmt{iterator, loop}})
}

// assignInSteps evaluates all that an assignment reads into new locals, and then assigns from the right.
func assignInSteps(s *ast.AssignStmt) ast.Stmt {
	places, values := at(s, &ast.LocalAssignStmt{}), at(s, &ast.LocalAssignStmt{Exprs: s.Rhs})
	local := func(in *ast.LocalAssignStmt) ast.Expr {
		name := "(" + strconv.Itoa(len(places.Names)+len(values.Names)) + ")"
		in.Names = append(in.Names, name)
		return at(s, &ast.IdentExpr{Value: name})
	}
	var steps []ast.Stmt
	for _, target := range s.Lhs {
		if field, ok := target.(*ast.AttrGetExpr); ok {
			places.Exprs = append(places.Exprs, field.Object, field.Key)
			field.Object, field.Key = local(places), local(places)
		}
		steps = append(steps, at(s, &ast.AssignStmt{Lhs: []ast.Expr{target}, Rhs: []ast.Expr{local(values)}}))
	}
	steps = append(steps, values)
	if len(places.Names) > 0 {
		steps = append(steps, places)
	}
	slices.Reverse(steps)
	return at(s, &ast.DoBlockStmt{Stmts: steps})
}

// withIndexes gives each item of a constructor its key, unless it is a short list.
func withIndexes(t *ast.TableExpr) ast.Expr {
	if len(t.Fields) < lua.FieldsPerFlush && !slices.ContainsFunc(t.Fields, func(f *ast.Field) bool { return f.Key != nil }) {
		return t
	}
	var rest ast.Expr
	if last := t.Fields[len(t.Fields)-1]; last.Key == nil && hasSeveralValues(last.Value) {
		t.Fields, rest = t.Fields[:len(t.Fields)-1], last.Value
	}
	n := 0
	for _, f := range t.Fields {
		if f.Key == nil {
			n++
			f.Key = at(t, &ast.NumberExpr{Value: strconv.Itoa(n)})
		}
	}
	if rest == nil {
		return t
	}
	return helperCall(extend, t, at(t, &ast.NumberExpr{Value: strconv.Itoa(n)}), rest)
}

func hasSeveralValues(e ast.Expr) bool {
	call, isCall := e.(*ast.FuncCallExpr)
	dots, isDots := e.(*ast.Comma3Expr)
	return isCall && !call.AdjustRet || isDots && !dots.AdjustRet
}
