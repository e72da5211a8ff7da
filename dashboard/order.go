package dashboard

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
	"github.com/rheo-go/rheo/internal/redriveplan"
	"github.com/rheo-go/rheo/internal/rheohook"
)

// In an ordered group, a redrive leaves the dead letters that later events have overtaken. Finding them means reading the
// log, so the confirmation only offers the choice, and the response to the redrive reports what was left. For the same
// reason, "Try one first" settles on its dead letter only when it is pressed.

const (
	// outOfOrderField is the form field, defined in confirm.html, that has the value "yes" if the user allows any order. It
	// is missing if the user has pressed a button that has no confirmation.
	outOfOrderField = "out-of-order"
	// trialField is the URL parameter that lets a redrive replace its one event with another of the selection.
	trialField = "trial"
)

// overtakenPage follows a redrive that has left dead letters.
type overtakenPage struct {
	Title, Text string
	Steps       []replayStep // the replay in order
	Button, URL string       // the redrive out of order
	Fields      url.Values
	Back        string
}

type replayStep struct{ Purpose, Command string }

func isOrdered(c *rheo.GroupConfig) bool {
	return c.Ordering == rheo.OrderingKey || c.Ordering == rheo.OrderingPartition
}

// findEarliest returns the dead letter to try first in an ordered group, where a later one would overtake the others.
func findEarliest(letters []failure) position {
	return slices.MinFunc(letters, compareSequences).position
}

func compareSequences(a, b failure) int { return cmp.Compare(a.Sequence, b.Sequence) }

// formatTrialURL returns the URL that redrives one dead letter of the selection, preferably the given one.
func formatTrialURL(s selection, at position) string {
	q := s.only(at).query()
	q.Set(trialField, "yes")
	return redrive + "?" + q.Encode()
}

// prepareRedrive runs before a redrive's ticket is redeemed, and returns true if it has answered the request. It settles on
// a trial's dead letter, and it sends the user to the confirmation if a button without one would overtake other dead letters.
func (v *view) prepareRedrive(ctx context.Context, w http.ResponseWriter, r *http.Request, s *selection) (isAnswered bool, err error) {
	isTrial := v.Query.Has(trialField)
	isConfirmed := r.Form.Has(outOfOrderField)
	if isConfirmed && !isTrial {
		return false, nil
	}
	group := v.group(s.groupID)
	g, err := group.Info(ctx)
	if err != nil || r.Form.Get(groupField) != identifyGroup(&g) {
		return false, nil //nolint:nilerr // perform reports what is wrong with the group
	}
	v.reads.forget()
	if isTrial {
		isAnswered, err = v.chooseTrial(ctx, w, r, &g, s)
	}
	if err != nil || isAnswered || isConfirmed || !isOrdered(&g.Config) {
		return isAnswered, err
	}
	found, err := v.choose(ctx, actions[redrive], &g, s)
	if err != nil {
		return false, err
	}
	warning, err := redriveplan.DescribeStranded(ctx, group, asDeadLetters(found.failures))
	if warning == "" {
		return false, err
	}
	q := s.query()
	q.Set("action", redrive)
	w.Header().Set("Location", "confirm?"+q.Encode())
	w.WriteHeader(http.StatusSeeOther)
	return true, nil
}

// chooseTrial narrows s and the form to a dead letter that can be redriven, preferably one that no pause holds back. If all
// have been overtaken, it answers with the reason, and the button stays valid because nothing has changed.
func (v *view) chooseTrial(ctx context.Context, w http.ResponseWriter, r *http.Request, g *rheo.GroupInfo, s *selection) (isAnswered bool, err error) {
	keepsOrder := isOrdered(&g.Config) && r.Form.Get(outOfOrderField) != "yes"
	pauses := v.readPauses(ctx, g)
	if !keepsOrder && len(pauses.Keys) == 0 { // the button's own dead letter will do
		return false, nil
	}
	all := *s
	all.Events = nil
	found, err := v.choose(ctx, actions[redrive], g, &all)
	if err != nil || len(found.failures) == 0 {
		return false, err
	}
	group := v.group(s.groupID)
	unpaused := dropPaused(found.failures, pauses, g.Config.Ordering)
	var trial position
	switch {
	case keepsOrder:
		trial, err = findTrialInOrder(ctx, group, unpaused)
		if trial.Sequence == 0 && len(unpaused) < len(found.failures) {
			trial, err = findTrialInOrder(ctx, group, found.failures)
		}
	case len(unpaused) > 0:
		trial = findEarliest(unpaused)
	}
	plan := redriveplan.New(ctx, group, err)
	if plan != nil {
		v.serveOvertaken(w, r, &all, &outcome{group: g, counted: len(plan.Left)}, plan)
		return true, nil
	}
	if err != nil || trial.Sequence == 0 {
		return false, err
	}
	*s = s.only(trial)
	r.Form.Set(countedField, encodePositions(s.Events))
	return false, nil
}

func findTrialInOrder(ctx context.Context, group *rheo.Group, letters []failure) (position, error) {
	trial, err := rheohook.Funcs.FindTrial(group, ctx, asDeadLetters(letters)...)
	return position{trial.Partition, trial.Sequence}, err
}

// dropPaused returns the dead letters whose key is neither paused nor throttled. In an ordered partition, it also leaves out
// those that follow a paused key's dead letter, because they would overtake it.
func dropPaused(letters []failure, pauses reasons.Pauses, ordering rheo.Ordering) (unpaused []failure) {
	isPaused := make(map[string]bool)
	for _, limit := range pauses.Keys {
		isPaused[limit.Key] = true
	}
	isBlocked := make(map[int]bool) // by partition
	for _, letter := range slices.SortedFunc(slices.Values(letters), compareSequences) {
		switch {
		case isPaused[letter.Key]:
			isBlocked[letter.Partition] = ordering == rheo.OrderingPartition
		case !isBlocked[letter.Partition]:
			unpaused = append(unpaused, letter)
		}
	}
	return unpaused
}

// describeStranded returns a warning if a redrive of the chosen dead letters would overtake others. It gives up after a
// while, so that a long log can't keep the confirmation from loading.
func (v *view) describeStranded(ctx context.Context, id groupID, chosen []failure) string {
	ctx, cancel := context.WithTimeout(ctx, readTimeout/2)
	defer cancel()
	warning, err := redriveplan.DescribeStranded(ctx, v.group(id), asDeadLetters(chosen))
	if err != nil {
		return "The dashboard could not check whether this will overtake earlier dead letters that you haven't selected."
	}
	return warning
}

// serveOvertaken responds to a redrive that has left the dead letters in plan.
func (v *view) serveOvertaken(w http.ResponseWriter, r *http.Request, s *selection, result *outcome, plan *redriveplan.Plan) {
	a := actions[redrive]
	left := make([]position, len(plan.Left))
	for i, letter := range plan.Left {
		left[i] = position{letter.Partition, letter.Sequence}
	}
	data := &overtakenPage{
		Title: countOf(len(plan.Left), "dead letter") + " left", Text: plan.Problem + ".",
		Button: "Redrive " + countOf(len(plan.Left), "event") + " out of order", URL: redrive + "?" + s.query().Encode(),
		Fields: newFields(result.group, left), Back: s.returnURL(a),
	}
	for _, step := range plan.Steps {
		command := step.SQL
		if step.Command != "" {
			command = v.Command(step.Command, step.Arguments, step.Flags...)
		}
		data.Steps = append(data.Steps, replayStep{step.Purpose, command})
	}
	if result.done > 0 {
		data.Text = countOf(result.done, a.Thing) + " " + a.Past + "." + result.more + " " + data.Text
	}
	if missed := result.counted - result.done - len(left); missed > 0 {
		data.Text += " Besides these, " + a.describeMissed(missed, result.isCut)
	}
	load := func(*view, context.Context) (any, error) { return data, nil }
	v.status = http.StatusConflict
	v.writePage(w, r, page{name: "overtaken", load: load})
}
