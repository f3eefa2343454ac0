package storage_test

import (
	"context"
	"maps"
	"path"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"k8s.io/apiserver/pkg/features"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	suite "k8s.io/apiserver/pkg/storage/testing"
	gates "k8s.io/apiserver/pkg/util/feature"
	"k8s.io/component-base/featuregate"
	gatetesting "k8s.io/component-base/featuregate/testing"
)

var plain = []func(context.Context, *testing.T, storage.Interface){
	suite.RunTestCreateWithTTL,
	suite.RunTestCreateWithKeyExist,
	suite.RunTestGet,
	suite.RunTestUnconditionalDelete,
	suite.RunTestConditionalDelete,
	suite.RunTestDeleteWithSuggestion,
	suite.RunTestDeleteWithSuggestionAndConflict,
	suite.RunTestDeleteWithConflict,
	suite.RunTestDeleteWithSuggestionOfDeletedObject,
	suite.RunTestValidateDeletionWithSuggestion,
	suite.RunTestValidateDeletionWithOnlySuggestionValid,
	suite.RunTestPreconditionalDeleteWithSuggestion,
	suite.RunTestPreconditionalDeleteWithOnlySuggestionPass,
	suite.RunTestGetListRecursivePrefix,
	suite.RunTestGuaranteedUpdateWithTTL,
	suite.RunTestGuaranteedUpdateWithConflict,
	suite.RunTestGuaranteedUpdateWithSuggestionAndConflict,
	suite.RunTestListPaging,
	suite.RunTestNamespaceScopedList,
	suite.RunTestKeySchema,
	suite.RunTestWatch,
	suite.RunTestDeleteTriggerWatch,
	suite.RunTestWatchFromNonZero,
	suite.RunTestDelayedWatchDelivery,
	suite.RunTestWatchContextCancel,
	suite.RunTestWatcherTimeout,
	suite.RunTestWatchDeleteEventObjectHaveLatestRV,
	suite.RunTestWatchInitializationSignal,
	suite.RunTestClusterScopedWatch,
	suite.RunTestNamespaceScopedWatch,
	suite.RunSendInitialEventsBackwardCompatibility,
	suite.RunWatchSemantics,
	suite.RunWatchSemanticInitialEventsExtended,
	suite.RunWatchListMatchSingle,
}

var transforming = []func(context.Context, *testing.T, suite.InterfaceWithPrefixTransformer){
	suite.RunTestListResourceVersionMatch,
	suite.RunTestGuaranteedUpdateChecksStoredData,
	suite.RunTestTransformationFailure,
	suite.RunTestWatchError,
	suite.RunWatchErrorIsBlockingFurtherEvents,
}

type test = func(context.Context, *testing.T, *store)

func set(t *testing.T, gate featuregate.Feature, isOn bool) {
	gatetesting.SetFeatureGateDuringTest(t, gates.DefaultFeatureGate, gate, isOn)
}

func nameOf(function any) string {
	name := path.Ext(runtime.FuncForPC(reflect.ValueOf(function).Pointer()).Name())
	return strings.TrimPrefix(strings.TrimPrefix(name, ".Run"), "Test")
}

func listTests() map[string]test {
	list := func(ctx context.Context, t *testing.T, s *store) {
		suite.RunTestList(ctx, t, s, s.compact, false, s.lists)
	}
	consistent := func(ctx context.Context, t *testing.T, s *store) {
		suite.RunTestConsistentList(ctx, t, s, s.nextRevision, false, true, false)
	}
	paged := func(run test) test {
		return func(ctx context.Context, t *testing.T, s *store) {
			set(t, features.EtcdRangeStream, false)
			run(ctx, t, s)
		}
	}
	return map[string]test{
		"List":                     list,
		"ListWithoutStreams":       paged(list),
		"ConsistentList":           consistent,
		"ConsistentWithoutStreams": paged(consistent),
		"WatchSemanticsWithoutStreams": paged(func(ctx context.Context, t *testing.T, s *store) {
			suite.RunWatchSemantics(ctx, t, s)
		}),
		"GetListNonRecursive": func(ctx context.Context, t *testing.T, s *store) {
			suite.RunTestGetListNonRecursive(ctx, t, s.nextRevision, s)
		},
		"ListContinuation": func(ctx context.Context, t *testing.T, s *store) { suite.RunTestListContinuation(ctx, t, s, nil) },
		"ListPaginationRareObject": func(ctx context.Context, t *testing.T, s *store) {
			suite.RunTestListPaginationRareObject(ctx, t, s, nil)
		},
		"ListContinuationWithFilter": func(ctx context.Context, t *testing.T, s *store) {
			suite.RunTestListContinuationWithFilter(ctx, t, s, nil)
		},
		"ListInconsistentContinuation": func(ctx context.Context, t *testing.T, s *store) {
			suite.RunTestListInconsistentContinuation(ctx, t, s, s.compact)
		},
	}
}

func damageTests() map[string]test {
	return map[string]test{
		"DeleteWithConflictAndMissingExpectedError": func(ctx context.Context, t *testing.T, s *store) {
			suite.RunTestDeleteWithConflictAndMissingExpectedTransformOrDecodeError(ctx, t, s, s.isFailing.Store)
		},
		"DeleteExpectedError": func(ctx context.Context, t *testing.T, s *store) {
			suite.RunTestDeleteExpectedTransformOrDecodeError(ctx, t, s, s.isFailing.Store)
		},
		"DeleteWithSuggestionAndMissingExpectedError": func(ctx context.Context, t *testing.T, s *store) {
			suite.RunTestDeleteWithSuggestionAndMissingExpectedTransformOrDecodeError(ctx, t, s)
		},
		"GetListWithErrorAggregation": func(ctx context.Context, t *testing.T, s *store) {
			s.Interface = etcd3.NewStoreWithUnsafeCorruptObjectDeletion(s.Interface, pods)
			suite.RunTestGetListWithErrorAggregation(ctx, t, s, corruption())
		},
		"GetListWithoutErrorAggregation": func(ctx context.Context, t *testing.T, s *store) {
			suite.RunTestGetListWithoutErrorAggregation(ctx, t, s, corruption())
		},
		"WatchWithUnsafeDelete": func(ctx context.Context, t *testing.T, s *store) {
			suite.RunTestWatchWithUnsafeDelete(ctx, t, s, corruption())
		},
	}
}

func allTests() map[string]test {
	tests := map[string]test{
		"Create": func(ctx context.Context, t *testing.T, s *store) { suite.RunTestCreate(ctx, t, s, s.checkStored) },
		"GuaranteedUpdate": func(ctx context.Context, t *testing.T, s *store) {
			suite.RunTestGuaranteedUpdate(ctx, t, s, s.checkStored)
		},
		"CompactRevision": func(ctx context.Context, t *testing.T, s *store) {
			suite.RunTestCompactRevision(ctx, t, s, s.nextRevision, s.compact)
		},
		"Stats":         func(ctx context.Context, t *testing.T, s *store) { suite.RunTestStats(ctx, t, s, codec, s, false) },
		"WatchFromZero": func(ctx context.Context, t *testing.T, s *store) { suite.RunTestWatchFromZero(ctx, t, s, s.compact) },
		"ProgressNotify": func(ctx context.Context, t *testing.T, s *store) {
			suite.RunOptionalTestProgressNotify(ctx, t, s, s.nextRevision)
		},
		"ProgressGivesNoBookmarks": func(ctx context.Context, t *testing.T, s *store) {
			suite.RunTestWatchDispatchBookmarkEvents(ctx, t, s, false)
		},
	}
	maps.Copy(tests, listTests())
	maps.Copy(tests, damageTests())
	for _, run := range plain {
		tests[nameOf(run)] = func(ctx context.Context, t *testing.T, s *store) { run(ctx, t, s) }
	}
	for _, run := range transforming {
		tests[nameOf(run)] = func(ctx context.Context, t *testing.T, s *store) { run(ctx, t, s) }
	}
	return tests
}

// Each test gets a new server.
func runAll(t *testing.T, start func(*testing.T, string) string) {
	tests := allTests()
	for _, name := range slices.Sorted(maps.Keys(tests)) {
		t.Run(name, func(t *testing.T) {
			progress := "10m"
			if strings.HasPrefix(name, "Progress") {
				progress = "1s"
			}
			_, isOfDamage := damageTests()[name]
			set(t, features.AllowUnsafeMalformedObjectDeletion, isOfDamage && !strings.Contains(name, "Without"))
			tests[name](context.Background(), t, open(t, start(t, progress)))
		})
	}
}

func TestEtcd(t *testing.T)    { runAll(t, startEtcd) }
func TestPontoon(t *testing.T) { runAll(t, startPontoon) }
