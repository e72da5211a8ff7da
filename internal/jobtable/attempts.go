package jobtable

import (
	"encoding/json"
	"slices"
	"strings"
	"time"
)

// A row keeps its attempts as JSON in one column, which the start and the save of a run write along with the status.

const (
	maxAttempts   = 25
	maxErrorBytes = 8 << 10
)

// Attempt is one entry of a job's history. Its JSON is stored.
type Attempt struct {
	Number    int           `json:"number"`
	StartedAt int64         `json:"started_at"`
	Duration  time.Duration `json:"duration,omitempty"`
	Process   string        `json:"process"`
	Error     string        `json:"error,omitempty"`
	// IsPaused is true if the handler has snoozed or finished a step. The next run then continues this entry, so that
	// a job with many steps doesn't push out its errors.
	IsPaused bool `json:"paused,omitempty"`
	// IsLast is true if the job had finished after this attempt, and was then made to run again.
	IsLast bool `json:"last,omitempty"`
}

// Attempts returns the job's latest attempts, oldest first.
func (r *Row) Attempts() (attempts []Attempt) {
	if r.decodedAttempts != nil {
		return slices.Clone(r.decodedAttempts)
	}
	if r.attempts != "" {
		_ = json.Unmarshal([]byte(r.attempts), &attempts) // a damaged history must not stop the job
	}
	return attempts
}

func (r *Row) setAttempts(attempts []Attempt) {
	r.decodedAttempts = attempts[max(0, len(attempts)-maxAttempts):]
	if len(attempts) == 0 {
		r.attempts = ""
		return
	}
	encoded, _ := json.Marshal(r.decodedAttempts) // strings and numbers can always be encoded
	r.attempts = string(encoded)
}

// attemptsValue returns the column's value, which is private only if it has to be, because that is slower on MySQL.
func (r *Row) attemptsValue() any {
	if r.hasPrivateAttempts() {
		return Private(r.attempts)
	}
	return r.attempts
}

func (r *Row) hasPrivateAttempts() bool { return strings.Contains(r.attempts, `"error":`) }

func (r *Row) beginAttempt(number int, process string) {
	attempts := r.Attempts()
	last := len(attempts) - 1
	if last >= 0 && attempts[last].IsPaused && attempts[last].Number == number {
		attempts[last].IsPaused = false
		attempts[last].Process = process
	} else {
		if last >= 0 { // the previous attempt may have left one
			r.Progress = new(string)
		}
		attempts = append(attempts, Attempt{Number: number, StartedAt: time.Now().UnixMicro(), Process: process})
	}
	r.setAttempts(attempts)
}

// editLastAttempt does nothing for a job that last started before the table kept attempts.
func (r *Row) editLastAttempt(edit func(*Attempt)) {
	attempts := r.Attempts()
	if len(attempts) > 0 {
		edit(&attempts[len(attempts)-1])
		r.setAttempts(attempts)
	}
}

// findLastError returns the error of the latest attempt that has one.
func (r *Row) findLastError() (text string) {
	for _, attempt := range r.Attempts() {
		if attempt.Error != "" {
			text = attempt.Error
		}
	}
	return text
}

// fitError returns what the row may keep of an error's text, which is nothing once the job has been erased.
func (r *Row) fitError(text string) string {
	if r.IsErased {
		return ""
	}
	return cleanText(text[:min(len(text), maxErrorBytes)])
}
