package pontoon;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static pontoon.Bytes.of;

import java.io.PrintWriter;
import java.io.StringWriter;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledIfEnvironmentVariable;
import org.junit.jupiter.api.function.Executable;
import org.tikv.common.TiConfiguration;
import org.tikv.common.TiSession;
import org.tikv.common.exception.KeyException;
import org.tikv.common.exception.RawCASConflictException;
import org.tikv.common.region.RegionStoreClient;
import org.tikv.common.util.ConcreteBackOffer;
import org.tikv.common.util.ScanOption;
import org.tikv.raw.RawKVClient;
import org.tikv.shade.com.google.protobuf.ByteString;
import org.tikv.txn.KVClient;

/** Every read call, against the damaged files that interop/damage.sh makes. */
@DisabledIfEnvironmentVariable(
    named = "PONTOON_NODES",
    matches = ".+",
    disabledReason = "the damaged copy must be the only one")
class DamageTest {
  private static final ByteString HEALTHY = of("v".repeat(200));

  /** The client repeats a failed get until its time is over. */
  private static final int RETRY_MS = 300;

  private static List<ByteString> keysOf(String prefix) {
    List<ByteString> keys = new ArrayList<>();
    for (int number = 0; number < 100; number++) {
      keys.add(of(String.format("%s%02d", prefix, number)));
    }
    return keys;
  }

  private static void expectDamage(Exception error) {
    StringWriter causes = new StringWriter();
    error.printStackTrace(new PrintWriter(causes));
    if (error instanceof KeyException) {
      causes.write(String.valueOf(((KeyException) error).getKeyErr()));
    }
    assertTrue(causes.toString().contains("Corruption"), causes.toString());
  }

  private static void fails(Executable read) {
    expectDamage(assertThrows(Exception.class, read));
  }

  /** The client may report the end of its time instead of the cause. */
  private static void failsOrTimesOut(Executable read) {
    assertTrue(!(assertThrows(Exception.class, read) instanceof RawCASConflictException));
  }

  @Test
  void rawReadsFail() throws Exception {
    try (Server server = new Server("1ttl")) {
      server.damage();
      TiConfiguration configuration = TiConfiguration.createRawDefault(server.address());
      configuration.setEnableAtomicForCAS(true);
      configuration.setRawKVReadTimeoutInMS(RETRY_MS);
      configuration.setRawKVWriteTimeoutInMS(RETRY_MS);
      try (TiSession session = TiSession.create(configuration)) {
        RawKVClient client = session.createRawClient();
        for (String prefix : List.of("raw-sst-", "raw-blob-")) {
          ByteString lower = of(prefix), upper = of(prefix + "z"), key = of(prefix + "50");
          assertEquals(HEALTHY, client.batchGet(Bytes.list(prefix + "10")).get(0).getValue());
          fails(() -> client.batchGet(keysOf(prefix)));
          fails(() -> client.scan(lower, upper, 100));
          fails(() -> client.scanPrefix(lower));
          fails(() -> client.scan0(lower, upper).forEachRemaining(pair -> {}));
          ScanOption range =
              ScanOption.newBuilder().setStartKey(lower).setEndKey(upper).setLimit(100).build();
          fails(() -> client.batchScan(List.of(range)));
          // A scan of keys may do without the damaged value.
          try {
            assertEquals(100, client.scan(lower, upper, 100, true).size());
          } catch (RuntimeException error) {
            expectDamage(error);
          }
          failsOrTimesOut(() -> client.get(key));
          failsOrTimesOut(() -> client.getKeyTTL(key));
          failsOrTimesOut(() -> client.compareAndSet(key, Optional.empty(), of("new")));
        }
      }
    }
  }

  @Test
  void transactionalReadsFail() throws Exception {
    try (Server server = new Server("1")) {
      server.damage();
      try (TiSession session = TiSession.create(TiConfiguration.createDefault(server.address()));
          KVClient client = session.createKVClient()) {
        long now = TransactionTest.now(session);
        for (String prefix : List.of("txn-sst-", "txn-blob-")) {
          ByteString key = of(prefix + "50");
          assertEquals(HEALTHY, client.get(of(prefix + "10"), now));
          // KVClient.get would repeat this call for 40 s.
          RegionStoreClient region = session.getRegionStoreClientBuilder().build(key);
          fails(() -> region.get(TransactionTest.backOff(), key, now));
          fails(() -> region.batchGet(TransactionTest.backOff(), keysOf(prefix), now));
          failsOrTimesOut(
              () ->
                  client.batchGet(
                      ConcreteBackOffer.newCustomBackOff(RETRY_MS), keysOf(prefix), now));
          fails(() -> client.scan(of(prefix), of(prefix + "z"), now));
        }
      }
    }
  }
}
