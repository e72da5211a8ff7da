package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/wording"
	"github.com/rheo-go/rheo/jobs"
)

const jobsShowHelp = `Shows a job with its arguments, metadata, progress and result. For each of its
last 25 attempts, it shows when the attempt began, how long it took, which
process made it, and its error. "rheo jobs" lists the IDs.

For an unfinished job that is not running, it says why it waits, and until when.
For the last job of a batch, it counts the members by status, and prints the
command that lists them.

--json has the exact texts, including the stack trace of a panic. A result that
is not UTF-8 text is in the field result_base64 instead of result.`

func (a *app) newJobsShowCommand() *cobra.Command {
	cmd := a.newCommand("show ID", "Show a job with its attempts and its result", cobra.ArbitraryArgs,
		func(ctx context.Context, args []string) error {
			if len(args) != 1 || args[0] == "" {
				return usagef("give the ID of one job; for the jobs of a stream called show, write -- before its name")
			}
			return a.withStore(ctx, func(c *connection) error { return a.showJob(ctx, c, args[0]) })
		})
	cmd.Long = jobsShowHelp
	cmd.Example = "  rheo jobs show exports/0631f2a9c4d7eK3TQ7ZB2MX5RA"
	return a.addWatch(cmd)
}

func (a *app) showJob(ctx context.Context, c *connection, id string) error {
	if _, err := findQueues(ctx, c, &jobs.Filter{}); err != nil {
		return err
	}
	r, err := jobs.NewAdmin(c.Client).Get(ctx, id)
	if errors.Is(err, rheo.ErrNotFound) {
		return withAdvice(fmt.Errorf("there is no job with the ID %q", id),
			"A job's ID begins with the name of its queue and a slash. To find a job by its key or by its event's ID, "+
				`use "rheo jobs" with --key or --id.`)
	}
	if err != nil {
		return err
	}
	if a.json {
		return writeJSON(a.stdout, newJobLine(&r))
	}
	queue := findQueueOf(ctx, c.Stream(r.Stream))
	if _, err := io.WriteString(a.stdout, formatJob(&r, queue, a.width)); err != nil {
		return outputError(err)
	}
	if r.BatchID != "" {
		a.suggest("to see the last job of its batch", "jobs show", []string{r.BatchID})
	}
	if findBatch(&r) != nil {
		a.printNote("to list the members of its batch:\n  %s", a.formatJobList(queue, "--batch", quoteWord(r.ID)))
	}
	if r.Wait != nil && r.Wait.CanRunNow {
		a.suggest("to run it now", "jobs retry", []string{r.ID})
	}
	switch {
	case r.IsErased || r.IsCancelling:
	case isUnfinished(r.Status):
		a.suggest("to cancel it", "jobs cancel", []string{r.ID})
	default:
		a.suggest("to run it again", "jobs retry", []string{r.ID})
	}
	return nil
}

// formatJob returns one labelled line for each fact. width is 0 in a pipe.
func formatJob(r *jobs.Record, queue string, width int) string {
	const (
		labelFormat = "%-12s"
		mostShown   = 2000 // characters of a text, on a terminal
	)
	p := &treePrinter{width: width}
	add := func(label, text string) {
		if text == "" {
			return
		}
		if width > 0 {
			text = cutText(text, mostShown)
		}
		p.printWrapped(fmt.Sprintf(labelFormat, label), fmt.Sprintf(labelFormat, ""), text)
	}
	add("job", r.ID)
	add("status", describeStatus(r))
	if r.Wait != nil {
		add("waits", r.Wait.Text)
		add("until", describeEnd(r.Wait.Until))
	}
	add("progress", r.Progress)
	add("batch", describeBatch(r))
	add("queue", queue)
	add("priority", strings.TrimPrefix(strings.TrimPrefix(r.Stream, queue), ":"))
	add("type", r.Type)
	add("key", wording.Key(r.Key))
	if r.Batch != nil { // it isn't due until its batch has finished
		add("inserted", formatTime(r.RunAt))
	} else {
		add("first due", formatTime(r.RunAt))
	}
	add("updated", formatTime(r.UpdatedAt))
	add("arguments", r.Args)
	if len(r.Metadata) > 0 {
		add("metadata", string(rheo.JSON(r.Metadata)))
	}
	add("result", describeResult(r.Result))
	if !isAttemptError(r) {
		add("error", wording.Headline(r.Error))
	}
	if len(r.Attempts) == 0 && r.Attempt > 0 {
		add("attempts", fmt.Sprintf("%d, without details", r.Attempt))
	}
	if len(r.Attempts) > 0 {
		p.text.WriteString("\n")
	}
	for _, attempt := range r.Attempts {
		if attempt.IsRerun {
			p.text.WriteString("\nrun again\n")
		}
		add(fmt.Sprintf("attempt %d ", attempt.Number), describeAttempt(attempt))
		add("  error", wording.Headline(attempt.Error))
	}
	return p.text.String()
}

// describeEnd returns "" for the zero time.
func describeEnd(until time.Time) string {
	if until.IsZero() {
		return ""
	}
	return formatTime(until) + ", in " + formatDuration(time.Until(until))
}

// findBatch returns the members of a batch's last job: as they are now if it has yet to start, and otherwise as it has
// last counted them. It returns nil for any other job.
func findBatch(r *jobs.Record) *jobs.Batch {
	batch := jobs.BatchOf(rheo.Event{Metadata: r.Metadata})
	if r.Batch != nil || batch == (jobs.Batch{}) {
		return r.Batch
	}
	return &batch
}

func describeBatch(r *jobs.Record) string {
	b := findBatch(r)
	if b == nil {
		return ""
	}
	finished := fmt.Sprintf("%s succeeded, %s failed, %s cancelled", formatNumber(b.Succeeded), formatNumber(b.Failed), formatNumber(b.Cancelled))
	if r.Batch == nil {
		return "finished with " + finished
	}
	return formatNumber(b.Unfinished) + " unfinished, " + finished
}

// isAttemptError reports whether the job's error is shown with one of its attempts.
func isAttemptError(r *jobs.Record) bool {
	for _, attempt := range r.Attempts {
		if attempt.Error == r.Error {
			return true
		}
	}
	return false
}

func describeStatus(r *jobs.Record) string {
	parts := []string{string(r.Status)}
	if r.IsCancelling {
		parts = append(parts, "asked to stop")
	}
	if r.IsUnique {
		parts = append(parts, "unique")
	}
	if r.IsErased {
		parts = append(parts, "erased")
	}
	return strings.Join(parts, ", ")
}

func describeAttempt(attempt jobs.Attempt) string {
	text := "began " + formatTime(attempt.StartedAt)
	switch {
	case attempt.Duration >= time.Millisecond:
		text += ", took " + formatDuration(attempt.Duration)
	case attempt.Duration > 0:
		text += ", took under 1ms"
	}
	if attempt.Process != "" {
		text += ", in " + attempt.Process
	}
	return text
}

func describeResult(result string) string {
	if !utf8.ValidString(result) || strings.ContainsRune(result, 0) {
		return "(" + countOf(len(result), "byte") + " of binary data)"
	}
	return result
}

// jobLine is a job in the --json output.
type jobLine struct {
	ID           string            `json:"id"`
	Stream       string            `json:"stream"`
	Group        string            `json:"group"`
	Type         string            `json:"type"`
	Key          string            `json:"key"`
	Status       jobs.Status       `json:"status"`
	Wait         *jobs.Wait        `json:"wait,omitempty"` // only from "rheo jobs show"
	IsCancelling bool              `json:"cancelling,omitempty"`
	IsUnique     bool              `json:"unique,omitempty"`
	IsErased     bool              `json:"erased,omitempty"`
	RunAt        time.Time         `json:"run_at"`
	UpdatedAt    time.Time         `json:"updated_at,omitzero"`
	EventID      string            `json:"event_id"` // empty if the job has never had an event
	Partition    int               `json:"partition"`
	Sequence     int64             `json:"sequence"`
	Args         json.RawMessage   `json:"args,omitempty"`
	Metadata     map[string]string `json:"metadata,omitempty"`
	Result       string            `json:"result,omitempty"`
	// ResultBase64 replaces Result if that isn't UTF-8, because a JSON string would lose the other bytes.
	ResultBase64 []byte        `json:"result_base64,omitempty"`
	Progress     string        `json:"progress,omitempty"`
	BatchID      string        `json:"batch_id,omitempty"`
	Batch        *batchLine    `json:"batch,omitempty"`
	Attempt      int           `json:"attempt"`
	Error        string        `json:"error,omitempty"`
	Attempts     []attemptLine `json:"attempts"`
}

type batchLine struct {
	Succeeded  int `json:"succeeded"`
	Failed     int `json:"failed"`
	Cancelled  int `json:"cancelled"`
	Unfinished int `json:"unfinished"`
}

type attemptLine struct {
	Number    int           `json:"number"`
	StartedAt time.Time     `json:"started_at"`
	Duration  time.Duration `json:"duration"`
	Process   string        `json:"process"`
	Error     string        `json:"error,omitempty"`
	IsRerun   bool          `json:"rerun,omitempty"`
}

func newJobLine(r *jobs.Record) *jobLine {
	line := &jobLine{
		ID: r.ID, Stream: r.Stream, Group: r.Group, Type: r.Type, Key: r.Key,
		Status: r.Status, Wait: r.Wait, IsCancelling: r.IsCancelling, IsUnique: r.IsUnique, IsErased: r.IsErased,
		RunAt: r.RunAt, UpdatedAt: r.UpdatedAt, EventID: r.EventID, Partition: r.Partition, Sequence: r.Sequence,
		Args: json.RawMessage(r.Args), Metadata: r.Metadata, Attempt: r.Attempt, Error: r.Error,
		Progress: r.Progress, BatchID: r.BatchID, Batch: (*batchLine)(findBatch(r)), Attempts: make([]attemptLine, len(r.Attempts)),
	}
	if utf8.ValidString(r.Result) {
		line.Result = r.Result
	} else {
		line.ResultBase64 = []byte(r.Result)
	}
	for i, attempt := range r.Attempts {
		line.Attempts[i] = attemptLine{attempt.Number, attempt.StartedAt, attempt.Duration, attempt.Process, attempt.Error, attempt.IsRerun}
	}
	return line
}
