package jobstest_test

import (
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/jobs"
)

// compare checks every row against the model.
func (p *randomPlay) compare() {
	records := p.readRecords()
	for _, j := range p.jobs {
		record, hasRow := records[j.id]
		delete(records, j.id)
		if j.isErased && hasRow && !j.hasRow { // an erasure may keep a finished event from running, too
			j.hasRow = true
			j.cancel()
		}
		p.require(hasRow == j.hasRow, "the job %s has a row: %v, but the model is %+v", j.args.Secret, hasRow, j)
		if hasRow {
			p.compareJob(j, &record)
		}
	}
	// If a retry has appended a trimmed event again, an erasure also leaves an empty row for the old event's retained copy.
	maps.DeleteFunc(records, func(id string, r jobs.Record) bool { return r.IsErased && strings.Contains(id, "#") })
	p.require(len(records) == 0, "nobody has asked for the jobs %+v", records)
}

func (p *randomPlay) readRecords() map[string]jobs.Record {
	records := make(map[string]jobs.Record)
	for record, err := range p.admin.Query(p.t.Context(), jobs.Filter{}) {
		p.must(err)
		records[record.ID] = record
	}
	return records
}

func (p *randomPlay) compareJob(j *randomJob, got *jobs.Record) {
	check := func(name string, isRight bool) {
		if !isRight {
			p.require(false, "the job %s has the wrong %s:\n  got %s\n want %s", j.args.Secret, name, randomDescribe(*got), randomDescribe(j.randomRecord))
		}
	}
	check("status", got.Status == j.status)
	check("flags", got.IsCancelling == j.isCancelling && got.IsErased == j.isErased && got.IsUnique == j.isUnique)
	check("attempt", got.Attempt == j.attempt || j.attempt < 0)
	check("error", randomMatchesError(got.Error, j.failure))
	check("result", got.Result == j.result)
	eventID := j.event.ID
	if j.isUnpublished() {
		eventID = ""
	}
	check("event", got.EventID == eventID && got.Type == j.event.Type && got.Key == j.keepText(j.event.Key))
	var args randomArgs
	err := json.Unmarshal([]byte(got.Args), &args)
	check("arguments", j.isErased && got.Args == "" || !j.isErased && err == nil && args == j.args)
	check("metadata", j.isErased && len(got.Metadata) == 0 || !j.isErased && maps.Equal(got.Metadata, j.event.Metadata))
	check("class", got.Stream == randomNameClass(randomQueue, j.priority) && strings.HasPrefix(got.ID, got.Stream+"/"))
	check("batch", !j.isMember && got.BatchID == "" || j.isMember && got.BatchID == j.last.id)
	check("number of attempts", len(got.Attempts) == len(j.attempts))
	for i, want := range j.attempts {
		a := got.Attempts[i]
		check("attempts", a.Number == want.number && a.Process == want.process && randomMatchesError(a.Error, want.failure))
		check("durations", (a.Duration > 0) == want.hasReturned)
		check("start times", a.StartedAt.After(p.began))
	}
}

// randomDescribe puts a record on one line, without the filling of its long texts.
func randomDescribe[T jobs.Record | randomRecord](record T) string {
	return strings.NewReplacer("long", "", "\x80", "", "\x00", `\0`, "\n", `\n`).Replace(fmt.Sprintf("%+v", record))
}

func randomMatchesError(got, want string) bool {
	const maxBytes = 8 << 10
	switch {
	case want == "", got == "":
		return got == want
	case want == randomAnyError:
		return true
	}
	return len(got) <= maxBytes && strings.Contains(got, want[:min(len(want), maxBytes/2)])
}

// lookUp checks the other ways to find a job.
func (p *randomPlay) lookUp() {
	j := p.pick(func(j *randomJob) bool { return !j.isErased })
	if j == nil {
		return
	}
	ctx := p.t.Context()
	record, err := p.admin.Get(ctx, j.id)
	p.require(errors.Is(err, rheo.ErrNotFound) != j.isVisible(), "Get returns %v for %+v", err, j)
	if j.isVisible() {
		p.must(err)
		p.compareJob(j, &record)
		p.compareMembers(j, record.Batch)
	}
	if j.hasRow && j.place == randomDead {
		state, err := p.groupOf(j).StateOf(ctx, j.event)
		p.must(err)
		p.require(state.Job == string(j.status) && state.JobID == j.id, "StateOf returns %+v for %+v", state, j)
	}

	filter, selected := p.pickFilter(j)
	streams := []string{randomQueue}
	if j.priority != jobs.Normal && p.oneIn(2) {
		streams[0] = randomNameClass(randomQueue, j.priority)
		selected = slices.DeleteFunc(selected, func(other *randomJob) bool { return other.priority != j.priority })
	}
	want := make(map[jobs.Status]int)
	for _, other := range selected {
		if other.hasRow {
			want[other.status]++
		}
	}
	counts, err := p.admin.Count(ctx, jobs.Filter{Filter: filter, Streams: streams}, 0)
	p.must(err)
	maps.DeleteFunc(counts, func(_ jobs.Status, n int) bool { return n == 0 })
	p.require(maps.Equal(counts, want), "Count returns %v, want %v", counts, want)
}

func (p *randomPlay) compareMembers(j *randomJob, got *jobs.Batch) {
	if !j.isUnpublished() && j.status != jobs.Waiting {
		p.require(got == nil, "the job %s waits for nothing, but has the members %+v", j.args.Secret, got)
		return
	}
	p.require(got != nil && *got == j.countMembers(), "the job %s has the members %+v, want %+v", j.args.Secret, got, j.countMembers())
}

// randomFindInRows returns the IDs of the rows that have the text in any column.
func randomFindInRows(b *testbed, text string) (ids []string) {
	rows, err := b.db.QueryContext(b.t.Context(), "SELECT j.id, j.* FROM rheo_jobs j")
	must(b.t, err)
	defer rows.Close()
	columns, err := rows.Columns()
	must(b.t, err)
	values := make([]sql.NullString, len(columns))
	targets := make([]any, len(columns))
	for i := range values {
		targets[i] = &values[i]
	}
	for rows.Next() {
		must(b.t, rows.Scan(targets...))
		if strings.Contains(fmt.Sprint(values), text) {
			ids = append(ids, values[0].String)
		}
	}
	must(b.t, rows.Err())
	return ids
}

// compareErased looks at the table itself, because a record doesn't show every column.
func (p *randomPlay) compareErased() {
	ids := randomFindInRows(p.testbed, "secret")
	for _, j := range p.jobs {
		p.require(!j.isErased || !slices.Contains(ids, j.id), "the row of %s still has data", j.args.Secret)
	}
}
