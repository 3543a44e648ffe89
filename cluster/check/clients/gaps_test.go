package clients_test

import (
	"strings"
	"testing"
	"time"

	"github.com/meridian-kms/meridian/cluster/check/history"
	"github.com/meridian-kms/meridian/cluster/kmstest"
	"github.com/meridian-kms/meridian/internal/sizetest"
	"github.com/meridian-kms/meridian/keyengine/kmsapi"
)

func TestDeletionDateFitsItsPeriod(t *testing.T) {
	sizetest.Slow(t)
	scheduleAfter := func(d time.Duration, region string) func(server) {
		return func(s server) {
			key, _ := s.create(input{"MultiRegion": region == west})
			if region == west {
				s.replicate(key)
			}
			s.advance(d)
			s.ok(region, "ScheduleKeyDeletion", input{"KeyId": key, "PendingWindowInDays": 20})
		}
	}
	shift := func(d time.Duration) func(*history.History) {
		return editLast(func(e *history.Entry) { e.Response.Deletion += int64(d.Seconds()) })
	}
	const wrong = "ScheduleKeyDeletion for 20 days returned the date "
	runEdited(t, setup{}, map[string]editedCase{
		"late":                   {scheduleAfter(time.Second, east), shift(day), wrong + "2000-01-22"},
		"early":                  {scheduleAfter(time.Second, east), shift(-day), wrong + "2000-01-20"},
		"late at a replica":      {scheduleAfter(5*day, west), shift(day), wrong + "2000-01-27"},
		"early after an advance": {scheduleAfter(5*day, east), shift(-day), wrong + "2000-01-25"},
		"within a retry's reach": {scheduleAfter(5*day, east), shift(-time.Minute), "converged +unjudged"},
	})
}

func TestExpiredMaterialStaysExpired(t *testing.T) {
	expireAndImport := func(s server) {
		key, _ := s.create(input{"Origin": "EXTERNAL"})
		in := s.importInput(east, key)
		in["ExpirationModel"] = "KEY_MATERIAL_EXPIRES"
		in["ValidTo"] = time.Now().Add(5 * time.Second).Unix()
		s.ok(east, "ImportKeyMaterial", in)
		time.Sleep(6 * time.Second)
		s.encrypt(kmsapi.KMSInvalidStateException, key)
		s.ok(east, "ImportKeyMaterial", s.importInput(east, key))
		s.encrypt("", key)
	}
	runEdited(t, setup{}, map[string]editedCase{
		"a failed import": {expireAndImport, editAt(2, func(e *history.Entry) {
			e.Outcome, e.Code, e.Response = history.Rejected, kmsapi.ValidationException, history.Response{}
		}), `its material not to be "expired"`},
		"an import without a response": {expireAndImport, editAt(2, func(e *history.Entry) {
			e.Outcome, e.Response = history.Unknown, history.Response{}
		}), "converged +unjudged"},
	})
}

func TestOnlyThePrimaryPromotesItself(t *testing.T) {
	promote := func(code, region, to string, s server, key string) {
		s.want(code, region, "UpdatePrimaryRegion", input{"KeyId": key, "PrimaryRegion": to})
		s.converge()
	}
	succeed := editLast(func(e *history.Entry) { e.Outcome, e.Code = history.OK, "" })
	runEdited(t, setup{}, map[string]editedCase{
		"a replica": {func(s server) {
			key, _ := s.create(input{"MultiRegion": true})
			s.replicate(key)
			promote("", east, east, s, key)
			promote(kmsapi.KMSInvalidStateException, west, west, s, key)
		}, succeed, "UpdatePrimaryRegion in " + west + " showed the primary"},
		"a former primary": {func(s server) {
			key, in := s.create(input{"MultiRegion": true})
			s.replicate(key)
			promote("", east, west, s, key)
			s.ok(east, "DescribeKey", in)
			promote("", west, west, s, key)
			promote(kmsapi.KMSInvalidStateException, east, east, s, key)
		}, succeed, "UpdatePrimaryRegion in " + east + " showed the primary"},
	})
}

func TestManagedKeyMayReuseFixedID(t *testing.T) {
	text := record(t, setup{flags: []string{"--fixed-ids=orders"}}, func(s server) {
		before, _ := s.create(input{})
		time.Sleep(time.Millisecond)
		kmstest.OK(s.t, s.api().Reset(s.t.Context()))
		time.Sleep(time.Millisecond)
		after := s.ok(east, "DescribeKey", input{"KeyId": "alias/aws/ebs"})("KeyMetadata.Arn")
		if after != arnOf(before) {
			s.t.Errorf("the managed key is %s, want the ID %s", after, before)
		}
	})
	mustAccept(t, text)
}

func TestEarlyDeletionNamesWhatItCountsFrom(t *testing.T) {
	runEdited(t, setup{}, map[string]editedCase{"": {func(s server) {
		key, in := s.create(input{})
		s.ok(east, "ScheduleKeyDeletion", input{"KeyId": key, "PendingWindowInDays": 7})
		s.advance(4 * day)
		s.ok(east, "DescribeKey", in)
	}, failLast(kmsapi.NotFoundException), `\(7 days after ScheduleKeyDeletion\).*\(4 days after ScheduleKeyDeletion\)`}})
}

// TestFreshReportsOnlyFormerValues gives the first of two reads a state that the key never had.
func TestFreshReportsOnlyFormerValues(t *testing.T) {
	text := record(t, setup{}, func(s server) {
		_, in := s.create(input{})
		s.ok(east, "DescribeKey", in)
		s.ok(east, "DescribeKey", in)
	})
	for level, want := range map[string]string{"strong": "linearizable", "eventual": "responses"} {
		h, err := history.Read(strings.NewReader(string(text)))
		kmstest.OK(t, err)
		h.Entries[1].Level = level
		h.Entries[1].Response.State = "Disabled"
		var violated []string
		for _, v := range ofResponses(h) {
			if !v.OK() {
				violated = append(violated, v.Checker)
			}
		}
		if got := strings.Join(violated, " "); got != want {
			t.Errorf("%s: %q violated, want %q", level, got, want)
		}
	}
}
