SELECT w.first, w.last, w.lane, w.rank, w.turn, w.due, w.attempt, w.reason FROM {waiting_from_rank}($1::bigint, $2::bigint[], $3::bigint, $4::bigint) w
