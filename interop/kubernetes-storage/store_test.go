package storage_test

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.uber.org/zap"
	"k8s.io/apimachinery/pkg/api/apitesting"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apiserver/pkg/apis/example"
	examplev1 "k8s.io/apiserver/pkg/apis/example/v1"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/etcd3"
	"k8s.io/apiserver/pkg/storage/feature"
	suite "k8s.io/apiserver/pkg/storage/testing"
	"k8s.io/apiserver/pkg/storage/value"
	"k8s.io/utils/clock"
)

var pods = schema.GroupResource{Resource: "pods"}

var codec = func() runtime.Codec {
	scheme := runtime.NewScheme()
	metav1.AddToGroupVersion(scheme, metav1.SchemeGroupVersion)
	if err := errors.Join(example.AddToScheme(scheme), examplev1.AddToScheme(scheme)); err != nil {
		panic(err)
	}
	return apitesting.TestCodec(serializer.NewCodecFactory(scheme), examplev1.SchemeGroupVersion)
}()

// store is Kubernetes' own storage layer on a server, with the hooks that the tests ask for.
type store struct {
	storage.Interface
	client      *kubernetes.Client
	lists       *suite.KubernetesRecorder
	transformer atomic.Pointer[value.Transformer]
	isFailing   atomic.Bool
}

func open(t *testing.T, url string) *store {
	// The features of one server must not be remembered for the next.
	feature.DefaultFeatureSupportChecker = feature.NewDefaultFeatureSupportChecker()
	s := &store{client: must(kubernetes.New(clientv3.Config{Endpoints: []string{url}, Logger: zap.NewNop()}))}
	s.lists = suite.NewKubernetesRecorder(s.client.Kubernetes)
	s.client.KV, s.client.Kubernetes = suite.NewKVRecorder(s.client.KV, s.lists), s.lists
	var first value.Transformer = suite.NewPrefixTransformer([]byte("test!"), false)
	s.transformer.Store(&first)
	compactor := etcd3.NewCompactor(s.client.Client, 0, clock.RealClock{}, nil)
	leases := etcd3.NewDefaultLeaseManagerConfig()
	leases.ReuseDurationSeconds = 1
	versioner := storage.APIObjectVersioner{}
	own := must(etcd3.New(s.client, compactor, codec,
		func() runtime.Object { return &example.Pod{} }, func() runtime.Object { return &example.PodList{} },
		"", "/pods/", pods, s, leases, etcd3.NewDefaultDecoder(codec, versioner), versioner))
	t.Cleanup(func() {
		own.Close()
		compactor.Stop()
		_ = s.client.Close()
	})
	s.Interface = own
	return s
}

func (s *store) TransformFromStorage(ctx context.Context, data []byte, about value.Context) ([]byte, bool, error) {
	if s.isFailing.Load() {
		return nil, false, errors.New("the value cannot be read")
	}
	return (*s.transformer.Load()).TransformFromStorage(ctx, data, about)
}

func (s *store) TransformToStorage(ctx context.Context, data []byte, about value.Context) ([]byte, error) {
	return (*s.transformer.Load()).TransformToStorage(ctx, data, about)
}

func (s *store) UpdateTransformer(change suite.TransformerModifier) func() {
	before := s.transformer.Load()
	changed := change(*before)
	s.transformer.Store(&changed)
	return func() { s.transformer.Store(before) }
}

func (s *store) UpdatePrefixTransformer(change suite.PrefixTransformerModifier) func() {
	return s.UpdateTransformer(func(before value.Transformer) value.Transformer {
		twin := *before.(*suite.PrefixTransformer)
		return change(&twin)
	})
}

// corruption is the error by which the storage layer knows a damaged object.
func corruption() error {
	unreadable := &store{}
	unreadable.isFailing.Store(true)
	_, _, err := etcd3.WithCorruptObjErrorHandlingTransformer(unreadable).TransformFromStorage(context.Background(), nil, nil)
	return err
}

func (s *store) nextRevision(ctx context.Context, _ *testing.T) int64 {
	return must(s.client.KV.Put(ctx, "revision", "next")).Header.Revision
}

// compact does what an API server's compactor does, and waits until the storage layer has heard of it.
func (s *store) compact(ctx context.Context, t *testing.T, resourceVersion string) {
	revision := must(strconv.ParseInt(resourceVersion, 10, 64))
	for version, compacted := int64(0), int64(0); compacted != revision; {
		var err error
		if version, _, compacted, err = etcd3.Compact(ctx, s.client.Client, version, revision); err != nil {
			t.Fatal(err)
		}
	}
	until(t, "the compaction is known", func() bool { return s.CompactRevision() == revision })
}

// checkStored makes sure that the server has an object at the key, and that it names no revision.
func (s *store) checkStored(ctx context.Context, t *testing.T, key string) {
	found := must(s.client.KV.Get(ctx, key)).Kvs
	if len(found) != 1 {
		t.Fatalf("%s: %d keys", key, len(found))
	}
	if pod := must(runtime.Decode(codec, found[0].Value[len("test!"):])).(*example.Pod); pod.ResourceVersion != "" {
		t.Errorf("%s is stored with a revision", key)
	}
}
