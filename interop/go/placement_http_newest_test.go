//go:build newest

package interop

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv/client-go/v2/oracle"
	pdhttp "github.com/tikv/pd/client/http"
)

// openPages opens the client that TiDB, BR and pd-ctl ask the placement driver's HTTP paths with.
func openPages(t *testing.T, addr string) (context.Context, pdhttp.Client) {
	t.Helper()
	client := pdhttp.NewClient("interop", []string{addr})
	if client == nil {
		t.Fatal("no client")
	}
	t.Cleanup(client.Close)
	return testContext(t), client
}

// got returns what a call returned, which must be without an error.
func got[T any](value T, err error) func(t *testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		must(t, err)
		return value
	}
}

// refused checks that a call failed and that the error says this.
func refused(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("%v does not say %q", err, text)
	}
}

func equal[T comparable](t *testing.T, found, wanted T) {
	t.Helper()
	if found != wanted {
		t.Fatalf("%v is not %v", found, wanted)
	}
}

func TestPagesOfMembersAndCluster(t *testing.T) {
	s := start(t, "1")
	ctx, c := openPages(t, s.addr)
	members := got(c.GetMembers(ctx))(t)
	leader := got(c.GetLeader(ctx))(t)
	equal(t, members.Leader.GetMemberId(), leader.GetMemberId())
	equal(t, len(members.Members), nodeCount(t))
	equal(t, len(got(c.GetHealthStatus(ctx))(t)), nodeCount(t))
	refused(t, c.TransferLeader(ctx, "nobody"), "not found, pd: nobody")
	if cluster := got(c.GetCluster(ctx))(t); cluster.Id == 0 || cluster.MaxPeerCount != 3 {
		t.Fatalf("%v", cluster)
	}
	if state := got(c.GetClusterStatus(ctx))(t); !state.IsInitialized || state.RaftBootstrapTime.IsZero() {
		t.Fatalf("%v", state)
	}
	equal(t, got(c.GetClusterVersion(ctx))(t), "8.5.0")
	equal(t, got(c.GetPDVersion(ctx))(t), "v8.5.0")
	equal(t, got(c.GetStatus(ctx))(t).Version, "v8.5.0")
	_, err := c.GetMicroServiceMembers(ctx, "tso")
	refused(t, err, "not support microservice")
	_, err = c.GetMicroServicePrimary(ctx, "scheduling")
	refused(t, err, "not support microservice")
}

func TestPagesOfRegions(t *testing.T) {
	s := start(t, "1")
	ctx, c := openPages(t, s.addr)
	all := pdhttp.NewKeyRange(nil, nil)
	regions := got(c.GetRegions(ctx))(t)
	first := regions.Regions[0]
	equal(t, regions.Count, int64(len(regions.Regions)))
	equal(t, got(c.GetRegionByID(ctx, uint64(first.ID)))(t).ID, first.ID)
	equal(t, got(c.GetRegionByKey(ctx, []byte("\x00a/b\xff")))(t).Peers[0].StoreID, first.Peers[0].StoreID)
	equal(t, got(c.GetRegionsByKeyRange(ctx, all, 1))(t).Regions[0].ID, first.ID)
	equal(t, got(c.GetRegionsByKeyRange(ctx, all, -1))(t).Count, regions.Count)
	store := uint64(first.Leader.StoreID)
	equal(t, got(c.GetRegionsByStoreID(ctx, store))(t).Count > 0, true)
	got(c.GetEmptyRegions(ctx))(t)
	state := got(c.GetRegionsReplicatedStateByKeyRange(ctx, all))(t)
	if !slices.Contains([]string{"REPLICATED", "INPROGRESS", "PENDING"}, state) {
		t.Fatalf("state %q", state)
	}
	equal(t, int64(got(c.GetRegionStatusByKeyRange(ctx, all, true))(t).Count), regions.Count)
	equal(t, got(c.GetRegionStatusByKeyRange(ctx, all, false))(t).StoreLeaderCount[store] > 0, true)
	spread := got(c.GetRegionDistributionByKeyRange(ctx, all, "tikv"))(t).RegionDistributions
	if len(spread) == 0 || spread[0].EngineType != "tikv" || spread[0].RegionPeerCount == 0 {
		t.Fatalf("%v", spread)
	}
	got(c.GetHotReadRegions(ctx))(t)
	got(c.GetHotWriteRegions(ctx))(t)
	got(c.GetHistoryHotRegions(ctx, &pdhttp.HistoryHotRegionsRequest{HotRegionTypes: []string{"read"}}))(t)
	range9 := pdhttp.NewKeyRange([]byte("t9"), []byte("t:"))
	must(t, c.AccelerateSchedule(ctx, range9))
	must(t, c.AccelerateScheduleInBatch(ctx, []*pdhttp.KeyRange{all, range9}))
	must(t, c.DeleteOperators(ctx))
}

func TestPagesOfStores(t *testing.T) {
	s := start(t, "1")
	ctx, c := openPages(t, s.addr)
	stores := got(c.GetStores(ctx))(t)
	equal(t, stores.Count, nodeCount(t))
	id := stores.Stores[0].Store.ID
	must(t, c.SetStoreLabels(ctx, id, map[string]string{"Zone": "Übersee/1", "disk": "ssd"}))
	refused(t, c.SetStoreLabels(ctx, id, map[string]string{"zo ne": "a"}), "has an invalid key")
	must(t, c.DeleteStoreLabel(ctx, id, "disk"))
	store := got(c.GetStore(ctx, uint64(id)))(t)
	labels := store.Store.Labels
	if !slices.Contains(labels, pdhttp.StoreLabel{Key: "Zone", Value: "Übersee/1"}) ||
		slices.ContainsFunc(labels, func(label pdhttp.StoreLabel) bool { return label.Key == "disk" }) {
		t.Fatalf("%v", labels)
	}
	equal(t, store.Store.StateName, "Up")
	refused(t, c.DeleteStore(ctx, uint64(id)), "ErrStoresNotEnough")
	refused(t, c.DeleteStore(ctx, 7_777_777), "store 7777777 not found")
}

func TestPagesOfSettings(t *testing.T) {
	s := start(t, "1")
	ctx, c := openPages(t, s.addr)
	number := func(name string) any { return got(c.GetScheduleConfig(ctx))(t)[name] }
	must(t, c.SetConfig(ctx, map[string]any{"schedule.leader-schedule-limit": 9}))
	must(t, c.SetScheduleConfig(ctx, map[string]any{"patrol-region-interval": "20ms"}))
	equal(t, number("leader-schedule-limit"), any(9.0))
	equal(t, number("patrol-region-interval"), any("20ms"))
	// The settings that BR changes while it restores.
	must(t, c.SetConfig(ctx, map[string]any{
		"schedule.merge-schedule-limit":        0,
		"schedule.max-pending-peer-count":      2147483647,
		"schedule.enable-location-replacement": "false",
	}, 300))
	equal(t, number("merge-schedule-limit"), any(0.0))
	must(t, c.SetConfig(ctx, map[string]any{"schedule.merge-schedule-limit": 0}, 0))
	equal(t, number("merge-schedule-limit"), any(8.0))
	refused(t, c.SetConfig(ctx, map[string]any{"colour": 1}), "config item colour not found")
	config := got(c.GetConfig(ctx))(t)
	server, _ := config["pd-server"].(map[string]any)
	equal(t, server["key-type"], any("table"))
	equal(t, got(c.GetReplicateConfig(ctx))(t)["max-replicas"], any(3.0))
}

func TestPagesOfSchedulers(t *testing.T) {
	const evict, leaders = "evict-leader-scheduler", "balance-leader-scheduler"
	s := start(t, "1")
	ctx, c := openPages(t, s.addr)
	store := uint64(got(c.GetStores(ctx))(t).Stores[0].Store.ID)
	must(t, c.CreateScheduler(ctx, evict, store))
	equal(t, slices.Contains(got(c.GetSchedulers(ctx))(t), evict), true)
	settings, _ := got(c.GetSchedulerConfig(ctx, evict))(t).(map[string]any)
	equal(t, settings["store-id-ranges"] != nil, true)
	must(t, c.DeleteScheduler(ctx, evict))
	refused(t, c.DeleteScheduler(ctx, evict), "scheduler not found")
	must(t, c.SetSchedulerDelay(ctx, leaders, 60))
	must(t, c.SetSchedulerDelay(ctx, leaders, 0))
	must(t, c.CreateSchedulerWithInput(ctx, "scatter-range-scheduler", map[string]any{
		"start_key": "t%00", "end_key": "u", "range_name": "test-t",
	}))
	equal(t, slices.Contains(got(c.GetSchedulers(ctx))(t), "scatter-range-scheduler-test-t"), true)
	must(t, c.DeleteScheduler(ctx, "scatter-range-scheduler-test-t"))
	refused(t, c.CancelSchedulerJob(ctx, "balance-range-scheduler", 1), "404")
}

func TestPagesOfPlacementRules(t *testing.T) {
	s := start(t, "1")
	ctx, c := openPages(t, s.addr)
	rule := func(group, id string) *pdhttp.Rule {
		return &pdhttp.Rule{
			GroupID: group, ID: id, StartKey: []byte("t\x01"), EndKey: []byte("t\x02"),
			Role: pdhttp.Voter, Count: 3,
		}
	}
	must(t, c.SetPlacementRule(ctx, rule("a", "1")))
	equal(t, string(got(c.GetPlacementRule(ctx, "a", "1"))(t).StartKey), "t\x01")
	must(t, c.SetPlacementRuleInBatch(ctx, []*pdhttp.RuleOp{
		{Rule: rule("a", "2"), Action: pdhttp.RuleOpAdd},
		{Rule: rule("a", "1"), Action: pdhttp.RuleOpDel},
	}))
	equal(t, len(got(c.GetPlacementRulesByGroup(ctx, "a"))(t)), 1)
	must(t, c.SetPlacementRuleGroup(ctx, &pdhttp.RuleGroup{ID: "a", Index: 40}))
	equal(t, got(c.GetPlacementRuleGroupByID(ctx, "a"))(t).Index, 40)
	equal(t, len(got(c.GetAllPlacementRuleGroups(ctx))(t)), 2)
	bundle := &pdhttp.GroupBundle{ID: "b", Index: 50, Rules: []*pdhttp.Rule{rule("b", "1")}}
	must(t, c.SetPlacementRuleBundles(ctx, []*pdhttp.GroupBundle{bundle}, true))
	equal(t, len(got(c.GetAllPlacementRuleBundles(ctx))(t)), 3)
	equal(t, len(got(c.GetPlacementRuleBundleByGroup(ctx, "b"))(t).Rules), 1)
	must(t, c.DeletePlacementRule(ctx, "a", "2"))
	must(t, c.DeletePlacementRuleGroupByID(ctx, "a"))
	_, err := c.GetPlacementRule(ctx, "a", "2")
	refused(t, err, "rule not found")
	nowhere := rule("a", "3")
	nowhere.LabelConstraints = []pdhttp.LabelConstraint{{Key: "zone", Op: pdhttp.In, Values: []string{"mars"}}}
	refused(t, c.SetPlacementRule(ctx, nowhere), "can not match any store")
}

func TestPagesOfRegionLabels(t *testing.T) {
	s := start(t, "1")
	ctx, c := openPages(t, s.addr)
	rule := func(id string) *pdhttp.LabelRule {
		return &pdhttp.LabelRule{
			ID: id, Labels: []pdhttp.RegionLabel{{Key: "schedule", Value: "deny", TTL: "5m0s"}}, RuleType: "key-range",
			Data: []map[string]string{{"start_key": "7480", "end_key": "7481"}},
		}
	}
	must(t, c.SetRegionLabelRule(ctx, rule("schema/db/t")))
	must(t, c.PatchRegionLabelRules(ctx, &pdhttp.LabelRulePatch{SetRules: []*pdhttp.LabelRule{rule("b")}}))
	equal(t, len(got(c.GetAllRegionLabelRules(ctx))(t)), 2)
	found := got(c.GetRegionLabelRulesByIDs(ctx, []string{"schema/db/t", "none"}))(t)
	if len(found) != 1 || found[0].Labels[0].StartAt == "" {
		t.Fatalf("%v", found)
	}
	must(t, c.PatchRegionLabelRules(ctx, &pdhttp.LabelRulePatch{DeleteRules: []string{"schema/db/t", "b"}}))
	equal(t, len(got(c.GetAllRegionLabelRules(ctx))(t)), 0)
}

// The calls that BR makes when it restores a whole cluster.
func TestPagesOfRestores(t *testing.T) {
	s := start(t, "1")
	ctx, c := openPages(t, s.addr)
	placement := openPlacement(t, s.addr)
	physical, logical, err := placement.GetTS(ctx)
	must(t, err)
	const hour, day = int64(time.Hour / time.Millisecond), 24 * int64(time.Hour/time.Millisecond)
	later := stamp(physical+hour, 7)
	must(t, c.ResetTS(ctx, uint64(later), false))
	if physical, logical, err = placement.GetTS(ctx); err != nil || stamp(physical, logical) <= later {
		t.Fatalf("%d, %d after %d: %v", physical, logical, later, err)
	}
	refused(t, c.ResetTS(ctx, uint64(later), false), "smaller than now")
	refused(t, c.ResetTS(ctx, uint64(stamp(physical+2*day, 0)), false), "larger than now")
	must(t, c.ResetTS(ctx, uint64(later), true))
	refused(t, c.ResetBaseAllocID(ctx, 70_000), "when recovering mark marked")
	must(t, c.SetSnapshotRecoveringMark(ctx))
	must(t, c.ResetBaseAllocID(ctx, 70_000))
	must(t, c.DeleteSnapshotRecoveringMark(ctx))
	// Timestamps never go back, after a restart neither.
	s.kill()
	s.launch()
	if physical, logical, err = openPlacement(t, s.addr).GetTS(ctx); err != nil || stamp(physical, logical) <= later {
		t.Fatalf("%d, %d after %d: %v", physical, logical, later, err)
	}
}

func TestPagesOfGarbageCollection(t *testing.T) {
	s := start(t, "1")
	ctx, c := openPages(t, s.addr)
	placement := openPlacement(t, s.addr)
	_, err := placement.UpdateServiceGCSafePoint(ctx, "backup", 600, 900)
	must(t, err)
	safePoints := got(c.GetGCSafePoint(ctx))(t)
	equal(t, safePoints.ServiceGCSafepoints[0].ServiceID, "backup")
	equal(t, got(c.DeleteGCSafePoint(ctx, "backup"))(t), "Delete service GC safepoint successfully.")
	equal(t, len(got(c.GetGCSafePoint(ctx))(t).ServiceGCSafepoints), 0)
}

func TestPagesOfResolvedTimestamps(t *testing.T) {
	s := start(t, "1")
	ctx, c := openPages(t, s.addr)
	store := uint64(got(c.GetStores(ctx))(t).Stores[0].Store.ID)
	placement := openPlacement(t, s.addr)
	now := func() uint64 {
		physical, logical, err := placement.GetTS(ctx)
		must(t, err)
		return oracle.ComposeTS(physical, logical)
	}
	before := now()
	ofCluster, _, err := c.GetMinResolvedTSByStoresIDs(ctx, nil)
	must(t, err)
	lowest, byStore, err := c.GetMinResolvedTSByStoresIDs(ctx, []uint64{store})
	must(t, err)
	equal(t, byStore[store], lowest)
	if times := []uint64{before, ofCluster, lowest, now()}; !slices.IsSorted(times) {
		t.Fatalf("without locks, the resolved timestamps are those of their calls: %v", times)
	}
	_, _, err = c.GetMinResolvedTSByStoresIDs(ctx, []uint64{7_777_777})
	refused(t, err, "store 7777777 not found")
}

func TestPagesOfKeyspaces(t *testing.T) {
	s := start(t, "2")
	ctx, c := openPages(t, s.addr)
	own := pdhttp.KeyspaceGCManagementType{GCManagementType: "keyspace_level"}
	change := &pdhttp.KeyspaceGCManagementTypeConfig{Config: own}
	must(t, c.UpdateKeyspaceGCManagementType(ctx, "DEFAULT", change))
	equal(t, got(c.GetKeyspaceMetaByName(ctx, "DEFAULT"))(t).Config["gc_management_type"], "keyspace_level")
	_, err := c.GetKeyspaceMetaByName(ctx, "green")
	refused(t, err, "404")
}
