//go:build unix

package cli

import (
	"io"
	"testing"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

func init() {
	withServers = func(m *testing.M) goleak.TestingM { return testservers.Main(m) }
	migrated := testservers.PostgresTemplate{Prepare: migrateStore}
	newStores["postgres"] = func(t *testing.T) string {
		t.Helper()
		tier.Ordinary(t)
		return migrated.Database(t)
	}
	newStores["redis"] = func(t *testing.T) string {
		t.Helper()
		return testservers.Redis(t).URL() + "?rheo_prefix=" + newRedisPrefix()
	}
}

func migrateStore(tb testing.TB, url string) {
	tb.Helper()
	code := Run(tb.Context(), []string{"--store", url, "migrate"}, nil, io.Discard, tb.Output())
	if code != exitDone {
		tb.Fatalf("migrate: exit %d", code)
	}
}
