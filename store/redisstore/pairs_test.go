package redisstore_test

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo/internal/cutoff"
	"github.com/rheo-go/rheo/internal/testservers"
	"github.com/rheo-go/rheo/store/redisstore"
)

func TestPairs(t *testing.T) {
	t.Parallel()
	cutter := new(cutoff.Cutter)
	config := cutoff.PairConfig{Stopper: cutter, Clock: new(cutoff.Clock)}
	url := testservers.OwnRedis(t).URL()
	stopped, err := redis.ParseURL(url)
	if err != nil {
		t.Fatal(err)
	}
	stopped.Dialer = cutter.Dial
	o := redisstore.Options{Prefix: newPrefix(), Clock: config.Clock, WithoutBlockingReads: true}
	config.First.Store = openSubject(t, closeLater(t, redis.NewClient(stopped)), o).Store
	config.Second.Store = openSubject(t, newClient(t, url), o).Store
	cutoff.RunPairs(t, config)
}
