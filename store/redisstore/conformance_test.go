package redisstore_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/redisstore"
	"github.com/rheo-go/rheo/store/storekit"
	"github.com/rheo-go/rheo/store/storetest"
)

// suiteConfig returns a configuration for the conformance suite on one server or cluster. Each case has a prefix of its own.
func suiteConfig(client redis.UniversalClient, o redisstore.Options) storetest.Config {
	var prefixes sync.Map // store → its prefix
	open := func(prefix string, clock storekit.Clock) rheo.Store {
		o := o
		o.Prefix, o.Clock = prefix, clock
		s := redisstore.New(client, &o)
		prefixes.Store(s, prefix)
		return s
	}
	join := func(_ *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
		prefix, _ := prefixes.Load(s)
		return open(prefix.(string), clock)
	}
	return storetest.Config{
		UnlimitedWaiting: !testing.Short(),
		Groups:           tier.Topics(),
		Scale:            tier.Pick(0.1, 0.3, 1),
		Open:             func(_ *testing.T, clock storekit.Clock) rheo.Store { return open(newPrefix(), clock) },
		BackUp: func(t *testing.T, s rheo.Store, _ storekit.Clock) func() rheo.Store {
			t.Helper()
			prefix, _ := prefixes.Load(s)
			restore := backUpKeys(t, client, prefix.(string))
			return func() rheo.Store {
				restore()
				return s
			}
		},
		Reopen: func(t *testing.T, s rheo.Store, clock storekit.Clock) rheo.Store {
			t.Helper()
			if err := s.(*redisstore.Store).Close(); err != nil {
				t.Fatal(err)
			}
			return join(t, s, clock)
		},
		Join: join,
		Empty: func(t *testing.T, s rheo.Store) {
			t.Helper()
			prefix, _ := prefixes.Load(s)
			const script = "for _, key in ipairs(redis.call('KEYS', ARGV[1])) do redis.call('DEL', key) end return 1"
			if err := client.Eval(t.Context(), script, nil, prefix.(string)+":*").Err(); err != nil {
				t.Fatal(err)
			}
		},
		RemoveRows: func(t *testing.T, s rheo.Store, stream string, partition int, sequences []int64) {
			t.Helper()
			prefix, _ := prefixes.Load(s)
			command := []any{"xdel", fmt.Sprintf("%s:{%s:%d}:log", prefix, stream, partition)}
			for _, sequence := range sequences {
				command = append(command, sequence)
			}
			if n, err := client.Do(t.Context(), command...).Int(); err != nil || n != len(sequences) {
				t.Fatalf("removed %d events, %v", n, err)
			}
		},
	}
}

func TestConformance(t *testing.T) {
	config := suiteConfig(newClient(t, testservers.Redis(t).URL()), redisstore.Options{})
	storetest.Run(t, config)
	storetest.RunModel(t, config)
}

// The option changes only how a process hears of events, so the test runs the cases about that.
func TestConformanceWithoutBlockingReads(t *testing.T) {
	tier.Ordinary(t)
	config := suiteConfig(newClient(t, testservers.Redis(t).URL()), redisstore.Options{WithoutBlockingReads: true})
	config.Groups = []string{"notify", "sharing"}
	storetest.Run(t, config)
}

// On a cluster each partition is on one server, which the names decide. This matters for calls that use several partitions, for names with
// special characters, and for several processes. The model makes every other call.
func TestConformanceOnACluster(t *testing.T) {
	config := suiteConfig(newClusterClient(t, testservers.RedisCluster(t)), redisstore.Options{})
	config.Groups = []string{"log", "append", "query", "groups", "fairness", "retention", "deletion", "input", "notify", "due", "sharing"}
	config.Scale = tier.Size(0.1, 1)
	storetest.Run(t, config)
	storetest.RunModel(t, config)
}
