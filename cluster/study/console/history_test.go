package console

import (
	"net/http"
	"testing"

	"github.com/meridian-kms/meridian/cluster/internal/client"
	"github.com/meridian-kms/meridian/cluster/operate/controlapi"
	"github.com/meridian-kms/meridian/cluster/study/console/page"
)

func TestHistoryRestartsAfterReset(t *testing.T) {
	c := startRegion(t)
	var tail historyTail
	follow := func() *page.History {
		reopened, err := client.Open(string(c.Dir), func(string, ...any) {})
		if err != nil {
			t.Fatal(err)
		}
		history, err := tail.follow(t.Context(), reopened)
		if err != nil {
			t.Fatal(err)
		}
		return history
	}
	before := follow()
	if follow() != before {
		t.Error("the history restarted without a reset")
	}
	resp, err := http.Post("http://"+c.Layout.Addr(c.Layout.Port)+controlapi.Prefix+"/reset", "application/json", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if follow() == before {
		t.Errorf("the history was kept after the reset (%s)", resp.Status)
	}
}
