package database

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
)

// The tests with servers are in package cli.
func TestMain(m *testing.M) { goleak.VerifyTestMain(testservers.Main(m)) }

func TestClock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			offset, delay time.Duration
			want          string
		}{{0, 0, "agree"}, {0, 10 * time.Second, "agree"}, {5 * time.Second, 0, "5s ahead of"}, {-time.Minute, 0, "1m0s behind"}} {
			found := clockCheck(func(context.Context) (time.Time, error) {
				time.Sleep(c.delay)
				return time.Now().Add(c.offset), nil
			}).Run(t.Context())
			if !strings.Contains(found[0].Text, c.want) || found.Has(Warning) != (c.offset != 0) {
				t.Errorf("%+v: %+v", c, found)
			}
		}
	})
}

func TestVersion(t *testing.T) {
	t.Parallel()
	for version, tooOld := range map[string]bool{"5.9": true, "6.0.16": true, "6.2.0": false, "6.10": false, "18beta1": false, "": false} {
		var found Findings
		checkVersion(&found, "Redis", version, 6, 2)
		if found.Has(Problem) != tooOld {
			t.Errorf("%q: %+v", version, found)
		}
	}
}
