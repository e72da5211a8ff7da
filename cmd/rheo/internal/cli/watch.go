package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rheo-go/rheo"
)

// addWatch gives --watch to a command that only reads. Then [app.withStore] calls its function again and again.
func (a *app) addWatch(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVarP(&a.watch, "watch", "w", false, "keep the output up to date, until you press Ctrl-C")
	addDelay(cmd, &a.watchInterval, "interval", "watch with this interval between updates (default 2s)")
	return cmd
}

// watchOutput calls show at intervals until ctx is cancelled. If the store cannot be reached, it says so and goes on.
func (a *app) watchOutput(ctx context.Context, show func() error) error {
	interval := cmp.Or(a.watchInterval, 2*time.Second)
	update := func() error {
		err := show()
		if errors.Is(err, rheo.ErrUnavailable) {
			a.printError(err)
			return nil
		}
		return err
	}
	for isFirst := true; ; isFirst = false {
		var err error
		switch {
		case a.json:
			err = update()
		case isTerminal(a.stdout):
			err = a.redrawScreen(fmt.Sprintf("%s, every %v; Ctrl-C ends", formatClock(time.Now()), interval), isFirst, update)
		default:
			err = cmp.Or(a.printText("%s", formatTime(time.Now())), update(), a.printText(""))
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-ctx.Done():
			if isTerminal(a.stderr) {
				a.printNote("") // the prompt must not follow ^C
			}
			return nil
		case <-time.After(interval):
		}
	}
}

// These sequences control a terminal.
const (
	moveToTop  = "\x1b[H"
	clearLine  = "\x1b[2K"
	clearBelow = "\x1b[J"
)

// redrawScreen replaces the text on the terminal with the output of show. It writes once, so that nothing flickers.
func (a *app) redrawScreen(title string, isFirst bool, show func() error) error {
	width, height := measureTerminal(a.stdout)
	a.width = width
	output, err := a.captureOutput(show)
	if err != nil {
		return err
	}
	screen := formatScreen(title+"\n\n"+output, width, height)
	if isFirst { // scroll, so that earlier output is not overwritten
		screen = strings.Repeat("\n", height-1) + screen
	}
	_, err = io.WriteString(a.stdout, screen)
	return outputError(err)
}

// captureOutput returns the text that show writes to stdout and stderr.
func (a *app) captureOutput(show func() error) (string, error) {
	var text strings.Builder
	both := &sharedWriter{w: &text}
	stdout := a.stdout.(*sharedWriter)
	stderr := a.stderr.(*sharedWriter)
	realStdout := stdout.swap(both)
	realStderr := stderr.swap(both)
	err := show()
	stdout.swap(realStdout)
	stderr.swap(realStderr)
	return text.String(), err
}

// formatScreen returns as much of the text as fits, with the sequences that draw it. The last row stays free for the cursor.
func formatScreen(text string, width, height int) string {
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	if len(lines) >= height {
		shown := max(height-2, 0)
		lines = append(lines[:shown], "… and "+countOf(len(lines)-shown, "more line"))
	}
	for i, line := range lines {
		lines[i] = clearLine + cutText(line, width) + "\n"
	}
	return moveToTop + strings.Join(lines, "") + clearBelow
}
