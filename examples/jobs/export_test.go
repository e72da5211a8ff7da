package jobs

import (
	"context"

	"github.com/rheo-go/rheo"
)

// RecordDeadLetter lets a test choose when the watcher sees a letter.
func (t *Table[X]) RecordDeadLetter(ctx context.Context, letter rheo.DeadLetter) error {
	return t.recordDeadLetter(ctx, letter)
}
