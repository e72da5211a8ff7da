package storeparts

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"

	"github.com/rheo-go/rheo"
)

// Some database settings silently break Rheo's guarantees, as when Redis evicts keys because its memory is full. A new
// installation is refused, because the setting is still easy to change, but upgrading Rheo must not stop a running
// service.

// BadSetting is a database setting that can break Rheo's guarantees.
type BadSetting struct {
	// Text names the setting, its effect and the remedy.
	Text string
	// IsTolerated means that even a new installation gets only a warning.
	IsTolerated bool
}

// Texts returns each setting's text.
func Texts(settings []BadSetting) (texts []string) {
	for _, s := range settings {
		texts = append(texts, s.Text)
	}
	return texts
}

// SettingsCheck checks a database's settings once. Run it before a store creates its schema or a stream.
type SettingsCheck struct {
	// Find returns the bad settings, and HasStreams reports whether the installation is in use.
	Find       func(context.Context) ([]BadSetting, error)
	HasStreams func(context.Context) (bool, error)
	// Logger receives the warnings. Default: [slog.Default].
	Logger *slog.Logger

	passed atomic.Bool
}

// Run returns [rheo.ErrRefused] if a new installation has bad settings. An installation that already has streams
// must keep working, so it only gets warnings.
func (c *SettingsCheck) Run(ctx context.Context) error {
	if c.passed.Load() {
		return nil
	}
	found, err := c.Find(ctx)
	if err != nil {
		return err
	}
	var refused []string
	for _, s := range found {
		if !s.IsTolerated {
			refused = append(refused, s.Text)
		}
	}
	if len(refused) > 0 {
		if isInUse, err := c.HasStreams(ctx); err != nil || !isInUse {
			return cmp.Or(err, fmt.Errorf("%w: %s", rheo.ErrRefused, strings.Join(refused, ". Also, ")))
		}
	}
	if !c.passed.Swap(true) {
		for _, s := range found {
			cmp.Or(c.Logger, slog.Default()).WarnContext(ctx, s.Text)
		}
	}
	return nil
}
