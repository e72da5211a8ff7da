package tier

import (
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
)

// NoRerun makes the test's first failure final, although make test normally reruns a failed test once. Call it in a
// test that kills processes or servers under load, because a failure there is real but rarely reproduces.
func NoRerun(tb testing.TB) {
	tb.Helper()
	tb.Attr("rerun", "never") // read by internal/tests/testgate
}

// Seed returns the value of RHEO_TEST_SEED, or a fresh seed if that variable is not set. It logs the seed.
func Seed(tb testing.TB) uint64 {
	tb.Helper()
	seed, err := strconv.ParseUint(os.Getenv("RHEO_TEST_SEED"), 10, 64)
	if err != nil {
		seed = rand.Uint64()
	}
	tb.Logf("RHEO_TEST_SEED=%d", seed)
	return seed
}
