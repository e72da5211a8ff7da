//go:build unix

package cli

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/jobs"
)

func TestPeriodicJobs(t *testing.T) {
	t.Parallel()
	s := newSQLite(t)
	q := s.openMail()
	contains(t, s.run("jobs", "periodic").stderr, "no periodic jobs")
	for _, key := range []string{"ada", "bob"} {
		q.table.Repeat("digest", rheo.StartingNow(rheo.Every(1000*24*time.Hour)), jobs.Unique(newMail(key, jobs.High)))
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = q.table.Run(ctx, rheo.Route(exportJob.Handle(runExport)), nil) })
	await.Within(t, time.Minute, "the first runs", func() bool {
		all, _ := jobs.NewAdmin(q.stream.Client()).Periodic(ctx)
		return len(all) == 2 && all[0].Last.Status == jobs.Succeeded && all[1].Last.Status == jobs.Succeeded
	})
	stop()
	running.Wait()

	list := s.runInTerminal("jobs", "periodic", "mail").stdout
	contains(t, list, "NEXT RUN", "digest", "bob", "succeeded")
	contains(t, s.ok("jobs", "periodic", "--json"), `"queue":"mail","name":"digest","key":"ada"`, `"priority":"high"`, `"status":"succeeded"`)

	run := []string{"jobs", "periodic", "mail", "--run", "digest", "--key", "ada"}
	contains(t, s.follow(s.run(run...).stderr).stdout, "queued", "ada")
	s.refused(exitFailed, "nothing was added", run...)
	s.refused(exitFailed, "has 2 keys", run[:5]...)
	contains(t, s.follow(s.run("jobs", "periodic", "mail", "--run", "digets").stderr).stdout, "digest")
	s.refused(exitUsage, "needs the job's queue", "jobs", "periodic", "--run", "digest")
	s.refused(exitUsage, "has no value", "jobs", "periodic", "mail", "--run", "")
	contains(t, s.ok("jobs", "cancel", "mail", "--confirm"), "cancelled 1 job")
}
