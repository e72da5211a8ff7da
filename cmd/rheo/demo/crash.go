package demo

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/filestore"
)

// These chapters of the tour show that a crash loses no events. We start a second consumer process, kill it while it
// holds leases, and then handle the events that it left.

const killAfter = 600

func (t *tour) killConsumer(ctx context.Context) error {
	t.printTitle("A consumer is killed")
	t.printText("A second process joins the alarms group and leases events. Nobody else gets\n"+
		"them until the lease expires. After %d events we stop it with kill -9, which\n"+
		"gives it no chance to clean up.", killAfter)
	t.printCommand("rheo consume quakes alarms &\nkill -9 $!", "")
	if err := t.disconnect(); err != nil { // let the other process open the directory
		return err
	}
	if err := t.runAndKill(ctx); err != nil {
		return err
	}
	if err := t.connect(ctx); err != nil {
		return err
	}
	info, err := t.alarms.Info(ctx)
	if err != nil {
		return err
	}
	t.printResult("It had printed %s. The store knows that %s are not finished.\nOn %s of these, the process held leases when it died.",
		countOf(len(t.printed), "event"), formatNumber(info.Unfinished), formatNumber(info.InFlight+info.Retrying))
	return nil
}

// runAndKill starts a consumer process and kills it after killAfter events. It is sure to hold leases at that point,
// because it can't print faster than we read its output.
func (t *tour) runAndKill(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, self, t.Consume...)
	cmd.Env = append(os.Environ(), storeVariable+"="+t.Store.URL) // keep passwords off the command line
	cmd.Stderr = t.Stderr
	output, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	t.printed = make(map[string]bool)
	lines := bufio.NewScanner(output)
	for n := 1; lines.Scan(); n++ {
		var event struct{ ID string }
		if json.Unmarshal(lines.Bytes(), &event) == nil { // the last line may be incomplete
			t.printed[event.ID] = true
		}
		if n == killAfter {
			err = cmd.Process.Kill()
		}
	}
	ended := cmd.Wait()
	var killed *exec.ExitError
	switch {
	case err != nil:
		return err
	case len(t.printed) < killAfter:
		return fmt.Errorf("the consumer ended after %s: %w", countOf(len(t.printed), "event"), errors.Join(ended, lines.Err()))
	case ended != nil && !errors.As(ended, &killed):
		return ended
	}
	return ctx.Err()
}

const storeVariable = "RHEO_STORE"

// Consume prints the events of the alarms group until ctx is cancelled. Call it when your program is started with
// the arguments in [Options].Consume. It works only with the default store.
func Consume(ctx context.Context, stdout io.Writer) (err error) {
	s := filestore.New(strings.TrimPrefix(os.Getenv(storeVariable), directoryScheme), nil)
	defer func() { err = errors.Join(err, s.Close()) }()
	output := json.NewEncoder(stdout)
	printEvent := func(_ context.Context, d *rheo.Delivery) error { return output.Encode(d.Event) }
	alarms := rheo.New(s, nil).Stream(streamName).Group(alarmsName)
	return rheo.NewConsumer(alarms, printEvent, &rheo.ConsumerOptions{Concurrency: 1}).Run(ctx)
}

func (t *tour) takeOver(ctx context.Context) error {
	t.printTitle("Another one takes over")
	t.printText("The dead process's leases are released: immediately in a file store, and on\n" +
		"expiry in a shared database. Its events are redelivered, so anything that it\n" +
		"printed but did not acknowledge is handled twice. Nothing is lost.")
	t.printCommand("rheo consume quakes alarms --until-empty", "")
	seen := make(chan string, 2048)
	elapsed, err := t.consumeAll(ctx, t.alarms, func(_ context.Context, d *rheo.Delivery) error {
		seen <- d.ID
		_, err := isStrong(d)
		return err
	})
	close(seen)
	if err != nil {
		return err
	}
	ids := t.printed
	delivered := 0
	again := 0
	for id := range seen {
		delivered++
		if ids[id] {
			again++
		}
		ids[id] = true
	}
	unfinished, err := t.countUnfinished(ctx, t.alarms)
	if err != nil {
		return err
	}
	t.printResult("%s handled in %s. %s of them had been printed before.",
		countOf(delivered, "event"), formatElapsed(elapsed), formatNumber(again))
	t.printResult("The two processes together saw %s IDs; alarms has %s left.", formatNumber(len(ids)), formatNumber(unfinished[0]))
	return nil
}
