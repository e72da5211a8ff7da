package pgstore_test

import (
	"testing"
)

// The statements of this test change dead letters as an earlier release or a person would.
func TestNumberOfDeadLettersFollowsSQL(t *testing.T) {
	t.Parallel()
	d := newClosedDatabase(t)
	group := d.createStream(t, "orders", 2, "g").Group("g")
	const add = `INSERT INTO rheo_rejected (group_id, partition, sequence, attempts, reason, rejected_at)
		SELECT id, n % 2, n, 1, '', now() FROM rheo_groups, generate_series(1, 100) n
		ON CONFLICT (group_id, partition, sequence) DO UPDATE SET attempts = 2`
	for _, step := range []struct {
		statement string
		want      int64
	}{
		{add, 100},
		{"DELETE FROM rheo_rejected WHERE sequence > 70", 70},
		{add, 100},
		{"TRUNCATE rheo_rejected", 0},
		{"ALTER TABLE rheo_rejected DISABLE TRIGGER rheo_count_added; " + add, 100}, // EnsureSchema counts again
		{"DELETE FROM rheo_rejected", 0},
	} {
		runSQL(t, d.url, step.statement)
		if _, err := startProgram(t, d.url, ""); err != nil {
			t.Fatal(err)
		}
		if info, err := group.Info(t.Context()); err != nil || info.DeadLetters != step.want {
			t.Errorf("after %s, the group has %d dead letters, want %d: %v", step.statement, info.DeadLetters, step.want, err)
		}
	}
	if n := d.queryNumber(t, "SELECT count(*) FROM rheo_rejected_counts"); n != 0 {
		t.Errorf("%d counts are left", n)
	}
}
