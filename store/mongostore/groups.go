package mongostore

import (
	"context"
	"errors"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/delivery"
	"github.com/rheo-go/rheo/store/settings"
	"github.com/rheo-go/rheo/store/storekit"
)

// A group consists of one document with its configuration, and one ledger per partition with its progress. This file
// creates, changes and describes groups.
//
// A fetch reads only the ledgers, so they also carry the group's pause state and a hash of its configuration. When the
// hash changes, the fetch rereads the group's document.

// groupDocument is a group as stored. The group exists once this document does, even if its ledgers are created later.
type groupDocument struct {
	Key       string        `bson:"_id"`    // joinID(stream.log, group name)
	ID        bson.ObjectID `bson:"id"`     // distinguishes groups that reuse a name
	Stream    string        `bson:"stream"` // stream.log
	Group     string        `bson:"group"`
	Config    string        `bson:"config,omitempty"` // encoded by package settings
	CreatedAt int64         `bson:"created_at"`       // Unix microseconds
	SeenAt    int64         `bson:"seen_at"`          // when a consumer was last active, in Unix microseconds
	// IsChanging is true until the ledgers' hashes have been reset after a change of Config, so that a retry can finish
	// an interrupted change.
	IsChanging bool `bson:"changing,omitempty"`
	// Starts[i] is the sequence number after which the group started in partition Partitions[i].
	Partitions []int   `bson:"partitions"`
	Starts     []int64 `bson:"starts"`

	// MaxAttempts and Ordering are set only in old groups that predate the Config field.
	MaxAttempts int           `bson:"max_attempts,omitempty"`
	Ordering    rheo.Ordering `bson:"ordering,omitempty"`
}

func (d *groupDocument) decodeConfig() (settings.Group, error) {
	if d.Config == "" {
		return settings.DecodeGroup(string(rheo.JSON(rheo.GroupConfig{MaxAttempts: d.MaxAttempts, Ordering: d.Ordering})))
	}
	return settings.DecodeGroup(d.Config)
}

// group is this process's cached view of a group.
type group struct {
	stream     *stream
	name       string
	id         bson.ObjectID
	identity   string
	config     settings.Group
	stored     string // groupDocument.Config, verbatim
	isChanging bool
	createdAt  time.Time
	seenAt     time.Time
	startAfter []int64 // by partition
	plan       storeparts.Group
	storage    *groupStorage
}

// groupName is the key of the group cache.
type groupName struct{ log, group string }

func (g *group) allPartitions() []int {
	partitions := make([]int, g.plan.Partitions)
	for p := range partitions {
		partitions[p] = p
	}
	return partitions
}

func (m *mongoStore) cacheGroup(s *stream, d *groupDocument) (*group, error) {
	config, err := d.decodeConfig()
	if err != nil {
		return nil, err
	}
	if len(d.Partitions) > len(s.lasts) { // the stream was recreated with more partitions
		return nil, m.forgetStream(s.log)
	}
	g := &group{
		stream: s, name: d.Group, id: d.ID, identity: storeparts.Identity(time.UnixMicro(d.CreatedAt), d.ID.Hex()), config: config, stored: d.Config,
		isChanging: d.IsChanging,
		createdAt:  time.UnixMicro(d.CreatedAt).UTC(), seenAt: time.UnixMicro(d.SeenAt).UTC(),
		startAfter: make([]int64, len(s.lasts)), plan: storeparts.NewGroup(d.Group, len(s.lasts), config.GroupConfig),
	}
	// A group from an older release may list only some partitions. The others start at 0.
	for i, p := range d.Partitions {
		g.startAfter[p] = d.Starts[i]
	}
	name := groupName{s.log, d.Group}
	if known, ok := m.groups.Load(name); ok && known.(*group).id == g.id && known.(*group).stream == s {
		g.storage = known.(*group).storage
	} else {
		g.storage = m.newStorage(g)
	}
	encoded := g.encodeConfig()
	g.storage.config.Store(&encoded)
	m.groups.Store(name, g)
	return g, nil
}

// group returns a group from the cache if possible, so its configuration may be stale.
func (m *mongoStore) group(ctx context.Context, streamName, name string) (*group, error) {
	s, err := m.stream(ctx, streamName)
	if err != nil {
		return nil, err
	}
	if known, ok := m.groups.Load(groupName{s.log, name}); ok && known.(*group).stream == s {
		return known.(*group), nil
	}
	g, err := m.findGroup(ctx, s, name)
	if errors.Is(err, storeparts.ErrNoGroup) { // the cached stream may be stale too
		return m.readGroup(ctx, streamName, name)
	}
	return g, err
}

// readGroup reads both the stream and the group from the database.
func (m *mongoStore) readGroup(ctx context.Context, streamName, name string) (*group, error) {
	s, err := m.findStream(ctx, streamName)
	if err != nil {
		return nil, err
	}
	return m.findGroup(ctx, s, name)
}

// findGroup reads a group from the database, without rereading its stream.
func (m *mongoStore) findGroup(ctx context.Context, s *stream, name string) (*group, error) {
	var d groupDocument
	err := m.collections.groups.FindOne(ctx, bson.D{{Key: "_id", Value: joinID(s.log, name)}}).Decode(&d)
	if errors.Is(err, mongo.ErrNoDocuments) {
		m.groups.Delete(groupName{s.log, name})
		return nil, storeparts.ErrNoGroup
	}
	if err != nil {
		return nil, m.readError(ctx, err)
	}
	return m.cacheGroup(s, &d)
}

// EnsureGroup implements [rheo.Store].
func (m *mongoStore) EnsureGroup(ctx context.Context, stream, name string, wanted rheo.GroupConfig, after []int64) error {
	ctx, err := m.begin(ctx)
	if err != nil {
		return err
	}
	s, err := m.findStream(ctx, stream)
	if err != nil {
		return err
	}
	var delay backoff
	for {
		g, err := m.findGroup(ctx, s, name)
		done := false
		if errors.Is(err, storeparts.ErrNoGroup) {
			done, err = m.createGroup(ctx, s, name, wanted, after)
		} else if err == nil {
			done, err = m.changeGroup(ctx, g, wanted)
		}
		if done || err != nil {
			return err
		}
		if err := delay.wait(ctx); err != nil {
			return err
		}
	}
}

// changeGroup updates a group's configuration. It returns false if another process changed the group first.
func (m *mongoStore) changeGroup(ctx context.Context, g *group, wanted rheo.GroupConfig) (done bool, err error) {
	edited, err := settings.EnsureGroup(ctx, wanted)(g.config)
	if err != nil || edited.Document() == g.config.Document() && !g.isChanging {
		return true, err
	}
	return m.replaceConfig(ctx, g, edited.Document())
}

// SetOrdering implements [rheo.Reorderer].
func (m *mongoStore) SetOrdering(ctx context.Context, stream, name string, ordering rheo.Ordering) error {
	ctx, err := m.begin(ctx)
	for delay := (backoff{}); err == nil; err = delay.wait(ctx) {
		g, err := m.readGroup(ctx, stream, name)
		if err != nil {
			return err
		}
		edited, err := settings.SetOrdering(ctx, ordering)(g.config)
		if err != nil {
			return err
		}
		if done, err := m.replaceConfig(ctx, g, edited.Document()); done || err != nil {
			m.hubs.Stream(stream).Wake()
			return err
		}
	}
	return err
}

// replaceConfig swaps in a new configuration and resets the hash in every ledger. It returns false if another process
// changed the group first. Any edit that affects encodeConfig must use replaceConfig, because swapDocument doesn't
// reset the hashes.
func (m *mongoStore) replaceConfig(ctx context.Context, g *group, config string) (done bool, err error) {
	withConfig := func(config string) bson.D {
		return bson.D{{Key: "_id", Value: joinID(g.stream.log, g.name)}, {Key: "id", Value: g.id}, hasText("config", config)}
	}
	update := setFields(bson.E{Key: "config", Value: config}, bson.E{Key: "changing", Value: true})
	result, err := m.collections.groups.UpdateOne(ctx, withConfig(g.stored), update)
	if err != nil {
		return false, m.writeError(ctx, err)
	}
	if result.MatchedCount == 0 {
		return false, nil
	}
	m.groups.Delete(groupName{g.stream.log, g.name})
	err = m.updateLedgers(ctx, g, g.allPartitions(), func(u *ledgerUpdate) (bool, error) {
		u.new.Config = 0
		u.ledger.WakeRows()
		return true, nil
	})
	if err != nil {
		return true, markAmbiguous(err, true)
	}
	_, err = m.collections.groups.UpdateOne(ctx, withConfig(config), bson.D{{Key: "$unset", Value: bson.D{{Key: "changing", Value: ""}}}})
	return true, markAmbiguous(m.writeError(ctx, err), true)
}

// createGroup returns false if another process created the group first.
func (m *mongoStore) createGroup(
	ctx context.Context, s *stream, name string, wanted rheo.GroupConfig, after []int64,
) (done bool, err error) {
	config, err := settings.NewGroup(ctx, wanted)
	if err != nil {
		return false, err
	}
	now, err := m.now(ctx)
	if err != nil {
		return false, err
	}
	d := groupDocument{
		Key: joinID(s.log, name), ID: bson.NewObjectID(), Stream: s.log, Group: name, Config: config.Document(),
		CreatedAt: now.UnixMicro(), SeenAt: now.UnixMicro(),
	}
	if err := storeparts.CheckPartitions(len(after), len(s.lasts)); err != nil {
		return false, err
	}
	for p := range after {
		d.Partitions = append(d.Partitions, p)
		d.Starts = append(d.Starts, max(after[p], s.first(p)-1))
	}
	_, err = m.collections.groups.InsertOne(ctx, d)
	switch {
	case onlyDuplicates(err):
		return false, nil
	case err != nil:
		return false, m.writeError(ctx, err)
	}
	g, err := m.cacheGroup(s, &d)
	if err != nil {
		return false, err
	}
	// If this fails, the first call that needs the ledgers creates them.
	_ = m.createLedgers(ctx, g, g.allPartitions())
	return true, markAmbiguous(m.fenceNewGroup(ctx, g), true)
}

// PauseGroup implements [rheo.Store].
func (m *mongoStore) PauseGroup(ctx context.Context, stream, name, reason string, until time.Time) error {
	ctx, err := m.begin(ctx)
	if err != nil {
		return err
	}
	g, err := m.readGroup(ctx, stream, name)
	if err != nil {
		return err
	}
	defer m.hubs.Stream(stream).Wake()
	return m.updateLedgers(ctx, g, g.allPartitions(), func(u *ledgerUpdate) (bool, error) {
		u.new.Pause = storekit.NewPause(reason, until)
		return u.new.Pause != u.old.Pause, nil
	})
}

// KeepAlive implements [rheo.Store].
func (m *mongoStore) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	ctx, err := m.begin(ctx)
	if err != nil {
		return err
	}
	var ids []string
	for _, name := range groups {
		s, err := m.stream(ctx, name.Stream)
		if errors.Is(err, storeparts.ErrNoStream) {
			continue
		}
		if err != nil {
			return err
		}
		ids = append(ids, joinID(s.log, name.Group))
	}
	now, err := m.now(ctx)
	if err != nil || len(ids) == 0 {
		return err
	}
	_, err = m.collections.groups.UpdateMany(ctx, withID(ids), setFields(bson.E{Key: "seen_at", Value: now.UnixMicro()}))
	return m.writeError(ctx, err)
}

// Groups implements [rheo.Store]. It reads the ledgers before the partitions' ends, so that no group appears to be
// ahead of the log.
func (m *mongoStore) Groups(ctx context.Context, stream string, names ...string) ([]rheo.GroupInfo, error) {
	ctx, err := m.begin(ctx)
	if err != nil {
		return nil, err
	}
	s, err := m.findStream(ctx, stream)
	if err != nil {
		return nil, err
	}
	groups, err := m.findGroups(ctx, s, names)
	if err != nil {
		return nil, err
	}
	var ledgers [][]*ledgerDocument
	existing := groups[:0]
	for _, g := range groups {
		documents, err := m.readLedgers(ctx, g, g.allPartitions(), g.allNotes()...)
		if errors.Is(err, storeparts.ErrNoGroup) {
			continue // deleted in the meantime
		}
		if err != nil {
			return nil, err
		}
		existing = append(existing, g)
		ledgers = append(ledgers, documents)
	}
	if err := m.updateLasts(ctx, s); err != nil {
		return nil, err
	}
	now, err := m.now(ctx)
	if err != nil {
		return nil, err
	}
	var infos []rheo.GroupInfo
	for i, g := range existing {
		info, err := m.describeGroup(ctx, g, ledgers[i], nil, now)
		if err != nil {
			return nil, err
		}
		infos = append(infos, info)
	}
	return infos, nil
}

// findGroups returns the groups with these names, or all if there are no names, sorted by name.
func (m *mongoStore) findGroups(ctx context.Context, s *stream, names []string) ([]*group, error) {
	filter := bson.D{{Key: "stream", Value: s.log}}
	if len(names) > 0 {
		ids := make([]string, len(names))
		for i, name := range names {
			ids[i] = joinID(s.log, name)
		}
		filter = withID(ids)
	}
	var all []groupDocument
	cursor, err := m.collections.groups.Find(ctx, filter, options.Find().SetSort(bson.D{{Key: "group", Value: 1}}))
	if err == nil {
		err = cursor.All(ctx, &all)
	}
	if err != nil {
		return nil, m.readError(ctx, err)
	}
	groups := make([]*group, len(all))
	for i := range all {
		if groups[i], err = m.cacheGroup(s, &all[i]); err != nil {
			return nil, err
		}
	}
	return groups, nil
}

// describeGroup builds a group's info from its ledgers. It needs each partition's oldest unfinished event, and reads
// those events from the log unless they are all in commits.
func (m *mongoStore) describeGroup(
	ctx context.Context, g *group, ledgers []*ledgerDocument, commits loadedCommits, now time.Time,
) (rheo.GroupInfo, error) {
	info := rheo.GroupInfo{Stream: g.stream.name, Name: g.name, CreatedAt: g.createdAt, ID: g.identity, Idle: now.Sub(g.seenAt)}
	g.config.Describe(&info, now)
	var oldest []eventRange
	for _, d := range ledgers {
		c, err := delivery.NewChange(g.storage.newRow(d))
		if err != nil {
			return rheo.GroupInfo{}, err
		}
		partition := storekit.PartitionInfo(d.Partition, c.Ledger, g.stream.first(d.Partition), g.stream.last(d.Partition), g.plan.MaxRuns, now)
		if partition.Lag > 0 {
			oldest = append(oldest, eventRange{d.Partition, partition.Frontier + 1, partition.Frontier + 1})
		}
		info.Partitions = append(info.Partitions, partition)
		info.DeadLetters += d.Letters
		d.noteFailures(&info)
		d.Pause.AddTo(&info, now)
	}
	if !commits.hasAll(g.stream, oldest) {
		var err error
		if commits, err = m.loadCommits(ctx, g.stream, oldest); err != nil {
			return rheo.GroupInfo{}, err
		}
	}
	for _, r := range oldest {
		info.Partitions[r.partition].OldestUnfinished = commits.findEvent(g.stream, r.partition, r.from).Timestamp
	}
	storeparts.SumPartitions(&info)
	return info, nil
}
