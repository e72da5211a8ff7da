-- A note with taken = -1 needs no check at the commit: its transaction has taken the lock of check_acked before it has checked the lease.
DROP TRIGGER {=check_acked} ON {acked};
CREATE CONSTRAINT TRIGGER {=check_acked} AFTER INSERT ON {acked} DEFERRABLE INITIALLY DEFERRED
FOR EACH ROW WHEN (NEW.taken >= 0) EXECUTE FUNCTION {check_acked}();

INSERT INTO {migrations} (version) VALUES (-15);
