package rhumbtest

import (
	"flag"
	"runtime"
	"strconv"
)

// MinParallel lets at least n parallel tests run at once, even on a machine with fewer CPUs. Call it
// from the TestMain of a package whose tests mostly wait. A -parallel flag takes precedence, because
// it is parsed later.
func MinParallel(n int) {
	if err := flag.Set("test.parallel", strconv.Itoa(max(n, runtime.GOMAXPROCS(0)))); err != nil {
		panic(err)
	}
}
