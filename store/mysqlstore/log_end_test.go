package mysqlstore_test

import (
	"testing"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// An append must read the end of the log under the partition's lock. The primary key usually rejects an outdated
// sequence number too, but not if retention has already removed the event that had that number.
func TestAppendTakesNoTrimmedSequence(t *testing.T) {
	tier.Ordinary(t)
	for name, parameters := range map[string]string{"default": "", "semicolons": withSemicolons, "one by one": oneByOne} {
		t.Run(name, func(t *testing.T) {
			p := newProcess(t, newDatabase(t)+parameters, nil)
			others := beginTx(t, p.db) // stands for the calls that append and trim five events meanwhile
			_, err := others.ExecContext(t.Context(), "UPDATE rheo_partitions SET first_seq = 6, last_seq = 5")
			noError(t, err)
			appended := make(chan error, 1)
			go func() {
				_, err := p.tryAppend(t.Context(), 0, 1)
				appended <- err
			}()
			p.waitForLockers(1)
			noError(t, others.Commit())
			noError(t, <-appended)
			checkEqual(t, "events after the trimmed ones", queryValue[int](t, p.db, "SELECT COUNT(*) FROM rheo_events WHERE seq = 6"), 2)
		})
	}
}
