//go:build unix

package cli

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

var redisPrefixes atomic.Int64

// newRedisPrefix returns a prefix, so that each test has keys of its own.
func newRedisPrefix() string { return fmt.Sprintf("cli%d-%d", os.Getpid(), redisPrefixes.Add(1)) }

// TestRedisURL checks that every command reports a wrong URL at once, without the password.
func TestRedisURL(t *testing.T) {
	t.Parallel()
	for store, test := range map[string]struct {
		code int
		want string
	}{
		"redis://u:s3cret@127.0.0.1:1":                     {exitFailed, "cannot reach Redis"},
		"rediss://u:s3cret@127.0.0.1:1":                    {exitFailed, "cannot reach Redis"},
		"redis+cluster://u:s3cret@127.0.0.1:1,127.0.0.1:2": {exitFailed, "cannot reach Redis"},
		"redis://u:s3cret@127.0.0.1:1,127.0.0.1:2":         {exitUsage, "several servers"},
		"redis://u:s3cret%zz@h":                            {exitUsage, "write redis://USER:PASSWORD@HOST:PORT\n"},
		"redis://u:s3cret#more@h":                          {exitUsage, "not a valid URL"},
		"redis:u:s3cret@h":                                 {exitUsage, "not a valid URL"},
		"redis+cluster:u:s3cret@h":                         {exitUsage, "write redis+cluster://"},
		"redis://u:s3cret@h/db":                            {exitUsage, "database"},
		"redis://u:s3cret@h?no_such=1":                     {exitUsage, "no_such"},
		"redis+cluster://u:s3cret@h?no_such=1":             {exitUsage, "no_such"},
		"redis://u:s3cret@h?rheo_window=perhaps":           {exitUsage, "rheo_window"},
		"redis://u:s3cret@h?rheo_window=1ms":               {exitFailed, "IdempotencyWindow"},
		"redis://u:s3cret@h?rheo_allow_data_loss=perhaps":  {exitUsage, "must be true or false"},
		"redis://u:s3cret@h?rheo_prefx=x":                  {exitUsage, "rheo_prefx"},
		"redis://u:s3cret@h?rheo_prefix=%7Bx%7D":           {exitFailed, "without braces"},
	} {
		s := &shellOf{t: t, store: store}
		for _, args := range append(everyCommand, []string{"migrate"}) {
			s.refused(test.code, test.want, args...)
		}
	}
}

func TestRedisAdvice(t *testing.T) {
	t.Parallel()
	s := &shellOf{t: t, store: testservers.OwnRedis(t, "maxmemory-policy", "allkeys-lru").URL()}
	r := s.run("migrate")
	if r.code != exitDone || !strings.Contains(r.stderr, "advice: maxmemory-policy is allkeys-lru") || !strings.Contains(r.stdout, "is ready") {
		t.Errorf("%+v", r)
	}
	contains(t, s.ok("migrate", "--print"), "redis: has no schema")
}

func TestRedisWithoutPersistence(t *testing.T) {
	t.Parallel()
	url := testservers.OwnRedis(t, "appendonly", "no").URL()
	for _, parameters := range []string{"", "?rheo_allow_data_loss=false"} {
		(&shellOf{t: t, store: url + parameters}).refused(exitFailed, "CONFIG SET appendonly yes", "stream", "create", "n")
	}
	(&shellOf{t: t, store: url + "?rheo_allow_data_loss=true"}).ok("stream", "create", "n")
	r := (&shellOf{t: t, store: url}).run("stream", "create", "other")
	if r.code != exitDone || !strings.Contains(r.stderr, "neither an append-only file nor a replica") {
		t.Errorf("a store with streams: %+v", r)
	}
}

func TestRedisCluster(t *testing.T) {
	t.Parallel()
	hosts := strings.Join(testservers.RedisCluster(t).Addresses(), ",")
	s := &shellOf{t: t, store: "redis+cluster://" + hosts + "?rheo_window=1h&rheo_prefix=" + newRedisPrefix()}
	s.ok("stream", "create", "n", "--partitions", "8")
	s.ok("group", "create", "n", "g")
	s.stdin = `{"x":1}` + "\n" + `{"x":2}` + "\n" + `{"x":3}`
	s.ok("append", "n")
	if got := events(t, s.ok("consume", "n", "g", "--until-empty")); len(got) != 3 {
		t.Errorf("consumed %d events", len(got))
	}
	contains(t, s.ok("lag", "n", "g", "--json"), `"lag":0`, `"unfinished":0`)
}
