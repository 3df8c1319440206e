package script

import (
	"math"
	"math/rand/v2"

	lua "github.com/yuin/gopher-lua"
)

// rand48 is the generator of POSIX's lrand48, which Redis gives to scripts. Equal seeds give equal numbers in both.
type rand48 uint64

func (r *rand48) seed(n int) { *r = rand48(uint32(n))<<16 | 0x330e }

// next returns a number in [0, 1).
func (r *rand48) next() float64 {
	*r = (*r*0x5deece66d + 0xb) & (1<<48 - 1)
	return float64(*r>>17%math.MaxInt32) / math.MaxInt32
}

// openRandom gives each run a generator of its own, so that no script's seed reaches another.
func openRandom(L *lua.LState) {
	r := rand48(rand.Uint64())
	L.SetFuncs(L.GetGlobal("math").(*lua.LTable), map[string]lua.LGFunction{
		"randomseed": func(L *lua.LState) int {
			r.seed(int(int64(numberAt(L, 1))))
			return 0
		},
		"random": returning(func(L *lua.LState) lua.LValue {
			x := r.next()
			n := L.GetTop()
			low := 1.0
			switch n {
			case 0:
				return lua.LNumber(x)
			case 1:
			case 2:
				low = math.Trunc(numberAt(L, 1))
			default:
				L.RaiseError("wrong number of arguments")
			}
			high := math.Trunc(numberAt(L, n))
			if high < low {
				L.ArgError(n, "interval is empty")
			}
			return lua.LNumber(math.Floor(x*(high-low+1)) + low)
		}),
	})
}
