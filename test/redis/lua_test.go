package redis

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// luaCases has a script on each line. The key lua has the value 10, and ARGV is 010, 1e3 and x.
const luaCases = `
	return {1, 2.9, -2.9, 'a', true, false, {}, {{'b'}}, nil, 3}
	return {KEYS[1], ARGV[3], #KEYS, #ARGV}
	return {{ok = 'fine'}, {err = 'MY error'}, redis.status_reply('a'), redis.error_reply('b'), redis.error_reply('-MY c')}
	return false
	math.randomseed(42) return {math.random(1000000), math.random(-5, 5), tostring(math.random()), math.random('7')}
	math.randomseed(-1) local a = math.random(2^31 - 1) math.randomseed('20261231') return {a, math.random(100), (pcall(math.random, 0)), (pcall(math.random, 1, 2, 3))}
	return {collectgarbage(), collectgarbage('count') > 0, collectgarbage('restart'), (pcall(collectgarbage, 'x'))}
	return {redis.call('ping'), type(redis.call('ping')), redis.call('mget', 'lua', 'lua'), type(redis.call('strlen', 'lua'))}
	redis.call('del', 'lua') return {redis.call('get', 'lua') == false, redis.call('mget', 'lua')}
	for _, n in ipairs{1, 0.1, 1e15, 1e17, -2^53} do redis.call('append', 'lua', n) end return redis.call('get', 'lua')
	return {ARGV[1] + 1, ARGV[2] * 2, -ARGV[1], ARGV[1] % 3, -7 % 3, math.max(ARGV[1], 9), math.floor(ARGV[2] / 7)}
	return ARGV[3] + 1
	return {tonumber('1e3'), tonumber(' 0x1F '), tonumber('010'), tonumber('1_0') or 'no', tonumber('') or 'no', tonumber('11', 2)}
	return {tostring(0.1 + 0.2), tostring(1e15), tostring(1 / 3), tostring(-math.huge), tostring(12), tostring(nil), 1.5 .. 'a' .. 7}
	return string.format('%d %5.2f %s %x %g %q %03d%% %-3s| %c', ARGV[1], ARGV[2], 1 / 3, 255, 1 / 3, 'a"b', 7, 'x', 65)
	return {('a,b'):find(','), ('k=v'):match('(%w)=(%w)'), (('abc'):gsub('b', '%0%0')), ('abc'):sub(-2), table.concat({1, 'b'}, '-')}
	return cjson.encode({1, 'a/"\n\1\255', true, cjson.null, {}, {a = {0.1, 1e20}}, {[3] = 1}, {[0] = 1}})
	local v = cjson.decode(' {"a": [1, -2.5e1, null, "\\u00e9\\ud83d\\ude00\\\\u\\n\255", false], "": {}} ') return {v.a[2], v.a[3] == cjson.null, v.a[4], #v.a}
	return cjson.decode('{')
	return cjson.encode({[1000] = 1})
	return cjson.encode(0 / 0)
	return redis.sha1hex('')
	return {pcall(redis.call, 'incrby', 'lua', 'x')}
	return redis.pcall('incrby', 'lua', 'x')
	return redis.call('incrby', 'lua', 'x')
	return redis.call('get')
	return redis.call('get', {})
	return redis.call()
	return redis.call('multi')
	return redis.call('eval', 'return 1', 0)
	redis.log(redis.LOG_NOTICE, 'x') return redis.replicate_commands()
	local n = 0 local function f() n = n + 1 end pcall(cjson.decode, '{') f() return n
	local f pcall(function() local v = 5 f = function() return v end error() end) local a, b, c = 1, 2, 3 return f()
	return {xpcall(function() error({ok = 'a'}) end, function(e) return e.ok .. 'b' end)}
	return {('abc'):byte(), ('\255\195\137A'):lower(), ('\255\195\169a'):upper(), ('%.1s|%3s'):format('é', 'é'), tonumber('0x1f', 16)}
	local t = {3, 1, 2, 9} t[#t] = nil table.sort(t) table.remove(t, 0) table.insert(t, 1, 7) return {table.remove(t), t, table.concat({1/3, 2}, 0)}
	local t, n = {}, 0 t[20261231] = 1 for i = 1, ARGV[1] do n = n + i end return {n, t[20261231], ('abc'):sub(ARGV[1] - 8), 010, unpack({1}, '1')}
	local function depth(n) return n > 0 and 1 + depth(n - 1) or 0 end return {depth(3000), tostring(1 % 0.1), 1 / 3 .. '', 2^53 .. ''}
	local tonumber = function(x) return tonumber(x) or 0 end local function f(n) return n > 0 and f(n - 1) or 9 end return {tonumber(ARGV[1]), f(2)}
	local n = 0 repeat local function f(k) return k > 0 and f(k - 1) or 1 end n = f(2) until (function() local n = function() return n end return n() end)() return n
	for _ in pairs(ARGV) do break end while true do if false then return 1 end break end return {math.floor(math.log10(1e15)), cjson.decode('"a\tb"')}
	x = 1
	return x
	error({err = 'MY error'})
	return (
`

func (s servers) testScripts(t *testing.T) {
	commands := [][]string{{"EVAL_RO", "return redis.call('del', 'lua')", "0"}, {"EVAL_RO", "return redis.call('exists', 'ro')", "0"}}
	for line := range strings.Lines(strings.TrimSpace(luaCases)) {
		commands = append(commands, []string{"SET", "lua", "10"}, []string{"EVAL", strings.TrimSpace(line), "1", "lua", "010", "1e3", "x"})
	}
	for _, version := range []string{"2", "3"} {
		for pair := range slices.Chunk(commands, 2) {
			if err := s.compare(t, version, [][][]string{pair}, nil); err != nil {
				t.Error(err)
			}
		}
	}
}

// grammar makes programs. The first choice of each symbol ends the recursion. Numbers stay small and
// whole, and tables have no holes where their length is asked, because Lua leaves those results open.
var grammar = map[string][]string{
	"VAR":   {"a", "b", "c"},
	"PLACE": {"VAR", "VAR", "t.x", "t.y", "t[1 + INT % 3]", "u.x"},
	"INT": {
		"VAR", "VAR", "PLACE", "7", "0", "-2", "(INT + INT) % 97", "(INT * INT - INT) % 89", "(BOOL and INT or INT)", "(two(INT))", "bump()",
		"#(STR)", "select('#', LIST)", "#{LIST}", "(select(-1, LIST))", "(function(p, ...) return p + select('#', ...) end)(LIST)",
		"math.max(LIST)", "({x = INT, LIST}).x", "#{LIST, x = two(1)}", "#{MANY, y = 1, LIST}", "(tonumber(STR) or 3) % 50", "(1 - - INT)",
	},
	"MANY": {strings.Repeat("1, ", 48) + "LIST"},
	"LIST": {"INT", "INT, LIST", "two(INT)", "INT, two(INT)", "unpack(t)"},
	"BOOL": {"a < b", "INT == INT", "INT <= INT", "not (BOOL)", "(BOOL and BOOL)", "(BOOL or BOOL)", "(v)", "(t.none)", "STR < STR"},
	"ANY":  {"v", "nil", "false", "INT", "BOOL", "(ANY and ANY)", "(ANY or ANY)", "not (ANY)", "STR"},
	"STR": {
		"s", "'ab(c)1 '", "''", "(STR .. STR):sub(1, 20)", "('' .. #t .. STR)", "(STR):sub(INT % 7 - 3, INT % 9 - 4)", "(STR):upper()",
		"((STR):gsub('PATTERN', '<%0>', 3))", "((STR):gsub('PATTERN', show, 2))", "show((STR):find('PATTERN', INT % 5 - 2))",
		"show((STR):match('PATTERN'))", "show((STR):gmatch('PATTERN')())", "show((STR):byte(INT % 5 - 2))",
	},
	"PATTERN": {"ITEM", "ITEMPATTERN", "^ITEM", "ITEM$", "(ITEM)PATTERN", "()ITEM", "(ITEM)%1", "%b()", "%f[%w]ITEM", "ITEM%f[^%l]"},
	"ITEM":    {"CLASS", "CLASS*", "CLASS+", "CLASS-", "CLASS?"},
	"CLASS":   {"a", ".", "%a", "%D", "%s", "%p", "[a-b%d]", "[^%s(]", "%(", "[]a]"},
	"BLOCK":   {"STEP", "STEP BLOCK", "STEP BLOCK"},
	"STEP": {
		"PLACE = INT;", "VAR, t.x = INT, INT;", "a, b, c = VAR, VAR, VAR;", "t[1 + a % 3], a = INT, INT;", "a, u.x = two(INT);", "a = INT, INT;",
		"v = ANY;", "v, w = ANY;", "v = v and ANY or ANY;", "v = ANY and v;", "t.z = ANY or ANY;", "s = STR;", "t, u = u, t;",
		"note(ANY, ANY);", "local a, b = INT, INT;", "local v = ANY or v;", "do BLOCK end;", "if BOOL then BLOCK elseif BOOL then BLOCK else BLOCK end;",
		"for i = 1, INT % 3 do BLOCK keep(function() return i, a end); end;", "for i = 2, 1, -1 do local c = i; keep(function() c = c + 1 return c end); if BOOL then break end; BLOCK end;",
		"for _, b in ipairs({INT, INT}) do BLOCK end;", "local n = 0; repeat local c = n; n = n + 1; keep(function() return c end); until c > 0 or BOOL;",
		"local n = 0; while n < 2 and BOOL do n = n + 1; do BLOCK end; end;", "note(pcall(function() BLOCK if BOOL then error(nil) end return LIST end));",
		"for k, x in next, {INT, INT} do note(k, x); BLOCK end;", "for k in next, {1, 2, 3}, 1 do note(k) end;",
		"for i = 1, 2 do if BOOL then local c = INT; keep(function() return c end); break end; end;",
		"while true do do local b = INT; keep(function() return b end); BLOCK break end; end;",
		"local two = function(n) return two(n + 1) end;", "local function two(n) if n == 0 then return two(1) end return n, 2 end;",
		"note((function(a, b) BLOCK b = two(a); return a, b end)(INT, INT));", "local o = {x = INT}; function o:m(a) BLOCK return self.x + a end; note(o:m(INT));",
		"keep(function() a = a + 1 return a, b, v end);", "note((function(...) BLOCK return ... end)(LIST));",
	},
}

var symbol = regexp.MustCompile(`VAR|PLACE|INT|MANY|LIST|BOOL|ANY|STR|PATTERN|ITEM|CLASS|BLOCK|STEP`)

func expand(r *rand.Rand, text string, depth int) string {
	return symbol.ReplaceAllStringFunc(text, func(name string) string {
		choices := grammar[name]
		if depth <= 0 {
			return expand(r, choices[0], 0)
		}
		return expand(r, choices[r.IntN(len(choices))], depth-1)
	})
}

// bump changes no variable that an expression reads, since the order of evaluation is open too.
const program = `
	local a, b, c, v, w, s, t, u = 1, 2, 3, nil, true, 'a1b (x(y)) 22', {4, 5, 6, x = 1, y = 2}, {7, 8, 9, x = 3, y = 4}
	local notes, kept, bumps = {}, {}, 0
	local function show(...)
		local all = ''
		for i = 1, select('#', ...) do
			local one = select(i, ...)
			all = all .. tostring(one == 0 and 0 or one) .. ','
		end
		return all
	end
	local function note(...) notes[#notes + 1] = show(...) end
	local function keep(f) kept[#kept + 1] = f end
	local function two(n) return n, n + 1 end
	local function bump() bumps = bumps + 1 return 5 end
	BLOCK BLOCK BLOCK
	for _, f in ipairs(kept) do note(f()) end
	note(a, b, c, v, w, s, bumps, t.x, t.y, t.z, u.x, u.z, unpack(t))
	return notes`

var programsFlag = flag.Int("programs", 300, "number of random Lua programs")

func (s servers) testRandomPrograms(t *testing.T) {
	seed := cmp.Or(*seedFlag, rand.Uint64())
	r := rand.New(rand.NewPCG(seed, 0))
	redis, gateway := dial(t, s.redis, "2"), dial(t, s.gateway, "2")
	count, raised := testenv.Soak(*programsFlag, 10_000), 0
	var differences []string
	for range count {
		eval := [][]string{{"EVAL", expand(r, program, 2+r.IntN(4)), "0"}}
		want, got := redis.do(eval)[0], gateway.do(eval)[0]
		if !agree(eval[0], got, want) {
			differences = append(differences, fmt.Sprintf("%s\nthe gateway replies %q\nand Redis %q", eval[0][1], got, want))
		}
		if want[0][0] == '-' {
			raised++
		}
	}
	if len(differences) > 0 {
		t.Errorf("%d programs differ, such as %s", len(differences), slices.MinFunc(differences, func(a, b string) int { return len(a) - len(b) }))
	}
	if t.Logf("report: %d random Lua programs, seed %d", count, seed); raised > count/10 {
		t.Errorf("%d have ended with an error", raised)
	}
}
