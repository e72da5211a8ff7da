package mongostore

import (
	"context"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/settings"
)

// The document of a stream has its settings twice. The field settings has all of them. The field config repeats those of [basicConfig] for
// earlier releases. Such a release changes config on the condition that it has the very text that the release itself would write. With one
// more setting in there, its EnsureStream would try forever.

// basicConfig has the settings that all releases know, in their order. Never add a field.
type basicConfig struct {
	Partitions     int           `json:"partitions"`
	MaxAge         time.Duration `json:"max_age,omitempty"`
	MaxEvents      int64         `json:"max_events,omitempty"`
	AbandonedAfter time.Duration `json:"abandoned_after,omitempty"`
	IndexKeys      bool          `json:"index_keys,omitempty"`
}

func basicConfigOf(s *settings.Stream) basicConfig {
	return basicConfig{Partitions: s.Partitions, MaxAge: s.MaxAge, MaxEvents: s.MaxEvents, AbandonedAfter: s.AbandonedAfter, IndexKeys: s.IndexKeys}
}

// streamConfig has the settings of a stream, and the two fields that they were read from.
type streamConfig struct {
	decoded          settings.Stream
	config, settings string
}

// decodeConfig reads the field settings. If an earlier release has changed config since, config counts instead.
func (d *streamDocument) decodeConfig() (*streamConfig, error) {
	basic, err := settings.DecodeStream(d.Config)
	if err != nil {
		return nil, err
	}
	basic.Partitions = d.Partitions // the first releases have stored no config
	all, err := settings.DecodeStream(d.Settings)
	if err != nil {
		return nil, err
	}
	if basicConfigOf(&all) != basicConfigOf(&basic) {
		all = basic
	}
	return &streamConfig{decoded: all, config: d.Config, settings: d.Settings}, nil
}

// changeStream changes the configuration of a stream. It returns false if another process has changed it first.
func (m *mongoStore) changeStream(ctx context.Context, s *stream, wanted rheo.StreamConfig) (done bool, err error) {
	stored := s.config.Load()
	edited, err := stored.decoded.Ensure(ctx, wanted)
	if err != nil || edited.Document() == stored.decoded.Document() {
		return true, err
	}
	config, err := settings.KeepUnknown(stored.config, basicConfigOf(&edited))
	if err != nil {
		return false, err
	}
	filter := append(selectStream(s.name, s.log), hasText("config", stored.config), hasText("settings", stored.settings))
	update := setFields(bson.E{Key: "config", Value: config}, bson.E{Key: "settings", Value: edited.Document()})
	result, err := m.collections.streams.UpdateOne(ctx, filter, update)
	if err != nil {
		return false, m.writeError(ctx, err)
	}
	return result.MatchedCount > 0, nil
}
