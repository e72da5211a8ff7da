package jobstest_test

import (
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// Open counts as a program without a filter, although it calls EnsureGroup only for a new queue.
func TestRollbackToOpenSkipsNoJob(t *testing.T) {
	tier.Ordinary(t)
	onAnyDatabase(t, func(b *testbed) {
		b.openMailer().configure("mail", &rheo.GroupConfig{Filter: rheo.Filter{Types: []string{Export.Name()}}})
		old := b.openMailer()
		old.add(Import.New("", ""))
		result := old.drain(old.route(succeed, succeed), nil)
		if result.Waiting != 1 {
			b.t.Errorf("the drain has left %d jobs for its next run, want 1", result.Waiting)
		}
	})
}
