//go:build newest

package interop

import (
	"context"
	"testing"
	"time"

	rmpb "github.com/pingcap/kvproto/pkg/resource_manager"
	pd "github.com/tikv/pd/client"
	"github.com/tikv/pd/client/resource_group/controller"
)

// A statement of TiDB that reads a little.
type request struct{}

func (request) IsWrite() bool        { return false }
func (request) WriteBytes() uint64   { return 0 }
func (request) ReplicaNumber() int64 { return 3 }
func (request) StoreID() uint64      { return 1 }

// The controller that TiDB has within it finds its groups, and gets tokens.
func TestNewestResourceGroups(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	s := start(t, "1")
	client, err := pd.NewClientWithContext(ctx, []string{s.addr}, placementSecurity())
	must(t, err)
	defer client.Close()

	group := &rmpb.ResourceGroup{
		Name: "oltp",
		Mode: rmpb.GroupMode_RUMode,
		RUSettings: &rmpb.GroupRequestUnitSettings{
			RU: &rmpb.TokenBucket{Settings: &rmpb.TokenLimitSettings{FillRate: 1000}},
		},
	}
	_, err = client.AddResourceGroup(ctx, group)
	must(t, err)
	groups, err := client.ListResourceGroups(ctx)
	must(t, err)
	if len(groups) != 2 || groups[0].Name != "default" || groups[1].Name != "oltp" {
		t.Fatalf("groups %v", groups)
	}

	control, err := controller.NewResourceGroupController(ctx, 1, client, nil)
	must(t, err)
	control.Start(ctx)
	for _, name := range []string{"default", "oltp"} {
		began := time.Now()
		_, _, _, _, err = control.OnRequestWait(ctx, name, request{})
		must(t, err)
		inTime(t, "the first request of "+name, time.Since(began))
	}
	must(t, control.Stop())
	_, err = client.DeleteResourceGroup(ctx, "oltp")
	must(t, err)
}
