package storetest

import (
	"hash/fnv"
	"math/rand/v2"
	"os"
	"strconv"
)

// SeedVariable names the environment variable that fixes the suite's random seed. Each randomized case logs its seed.
const SeedVariable = "RHEO_TEST_SEED"

func (s *subject) newRandom() *rand.Rand {
	s.Helper()
	seed := rand.Uint64()
	if fixed := os.Getenv(SeedVariable); fixed != "" {
		var err error
		seed, err = strconv.ParseUint(fixed, 10, 64)
		s.noError(err)
	}
	s.Logf("to repeat this run, set %s=%d", SeedVariable, seed)
	h := fnv.New64a()
	_, _ = h.Write([]byte(s.stream.Name())) // never fails
	return rand.New(rand.NewPCG(seed, h.Sum64()))
}

func seededRandom(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, seed)) }
