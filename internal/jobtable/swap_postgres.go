package jobtable

// On PostgreSQL, one statement makes many swaps, and takes an array for each column. Most swaps are the first start or the
// plain end of a job, which have shorter statements, because both sides pay for every value that is sent.

// choosePostgresSwap returns the shortest statement that can make the write.
func (w *Write) choosePostgresSwap() string {
	old, r := w.old, w.row
	keepsKeys := r.UniqueKey == old.UniqueKey && r.savedKey == old.savedKey
	keepsRequests := r.IsCancelRequested == old.IsCancelRequested && !r.IsErased && r.RunAt == old.RunAt
	keepsOutput := r.Error == old.Error && r.Result == nil && r.Progress == nil
	keepsRun := r.Version == old.Version && r.Attempt == old.Attempt
	keepsPosition := r.Partition == old.Partition && r.Sequence == old.Sequence && r.eventTime == old.eventTime
	switch {
	case !keepsKeys || !keepsRequests || !keepsOutput:
		return "swap"
	case old.revision == 0 && old.Status == Queued && r.Status == Running:
		return "swap_start"
	case old.revision >= firstRandomRevision && keepsRun && keepsPosition:
		return "swap_status"
	}
	return "swap"
}

// listArrays returns the arguments of a statement from choosePostgresSwap.
func listArrays(name string, writes []*Write) []any {
	arrays := valueArrays{rows: len(writes)}
	for i, w := range writes {
		arrays.beginRow(i)
		switch name {
		case "swap_start":
			w.addStartValues(&arrays)
		case "swap_status":
			w.addStatusValues(&arrays)
		default:
			w.addValues(&arrays)
		}
	}
	return arrays.listArgs()
}

func (w *Write) addStartValues(to *valueArrays) {
	r := w.row
	to.addText(r.ID)
	to.addText(r.StreamID)
	to.addText(r.Group)
	to.addNumber(r.revision)
	to.addNumber(r.Version)
	to.addNumber(int64(r.Attempt))
	to.addText(r.attempts)
	to.addNumber(int64(r.Partition))
	to.addNumber(r.Sequence)
	to.addNumber(r.eventTime)
	to.addNumber(r.UpdatedAt)
}

func (w *Write) addStatusValues(to *valueArrays) {
	r := w.row
	to.addText(r.ID)
	to.addNumber(w.old.revision)
	to.addNumber(r.revision)
	to.addText(r.Status)
	to.addText(r.attempts)
	to.addNumber(r.UpdatedAt)
}
