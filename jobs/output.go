package jobs

import (
	"context"
	"slices"
	"time"

	"github.com/rheo-go/rheo/internal/jobtable"
)

// SetResult sets the Result of the job whose handler has ctx. It is saved along with the job's outcome. The result
// may be any bytes, and is stored whole. If the database refuses it, for example because it exceeds MySQL's
// max_allowed_packet, the job ends without a result, and its Error says why.
func SetResult(ctx context.Context, result string) {
	if r, ok := ctx.Value(runKey{}).(*run); ok {
		r.result.Store(&result)
		r.isCompletedInTx.Store(false)
	}
	if test, ok := ctx.Value(testOutputKey{}).(testOutput); ok {
		test.SetResult(result)
	}
}

// testOutput is what package rheotest puts into a handler's context.
type testOutput interface {
	SetResult(result string)
	SetProgress(progress string)
}

// testOutputKey is an alias, so that it equals the key that package rheotest declares.
type testOutputKey = struct{ RheoJobOutput bool }

// SetProgress sets the Progress of the job whose handler has ctx, such as "40 of 200", which is cut to 1 KiB. Call it as
// often as you like, because it only remembers the text. The latest one is saved in the background about once per second,
// and when the handler returns. Each attempt starts without a progress.
//
// On SQLite, nothing can be saved while a transaction is writing, and that includes the handler's own.
func SetProgress(ctx context.Context, progress string) {
	progress = jobtable.FitProgress(progress)
	if r, ok := ctx.Value(runKey{}).(*run); ok {
		r.progress.Store(&progress)
		r.isCompletedInTx.Store(false)
	}
	if test, ok := ctx.Value(testOutputKey{}).(testOutput); ok {
		test.SetProgress(progress)
	}
}

const progressInterval = 700 * time.Millisecond

// saveProgress writes the new reports of all running jobs together. After a failure, the next call tries again.
func (j *runningJobs) saveProgress(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxCallTime)
	defer cancel()
	var runs []*run
	var rows []*jobtable.Row
	for _, r := range j.list() {
		progress := r.progress.Load()
		if progress != nil && *progress != r.savedProgress && !r.isSaving.Load() {
			row := *r.row
			row.Progress = progress
			runs = append(runs, r)
			rows = append(rows, &row)
		}
	}
	missed, err := jobtable.SaveProgress(ctx, rows)
	for i, r := range runs {
		if err == nil && !slices.Contains(missed, rows[i]) {
			r.savedProgress = *rows[i].Progress
		}
	}
}
