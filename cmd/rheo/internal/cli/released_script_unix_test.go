//go:build unix

package cli

import (
	"path/filepath"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// TestReleasedData migrates with EnsureSchema, as rheo migrate does. Here only psql touches the schema.
func TestReleasedPostgresDataAfterThePrintedScript(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, dir := range value(filepath.Glob("testdata/released/*/postgres"))(t) {
		t.Run(filepath.Base(filepath.Dir(dir)), func(t *testing.T) {
			t.Parallel()
			d := dumpedPostgres(t)
			d.restore(dir)
			s := &shellOf{t: t, store: d.url}
			version := askPostgres(t, d.url, "SELECT max(version)::text FROM rheo_migrations")[0]
			s.psql(s.ok("migrate", "--print", "--after", version))
			d.open = func() (rheo.Store, func() error) { return nil, func() error { return nil } }
			checkReleasedData(t, d, dir)
		})
	}
}
