package pontoon;

import static org.junit.jupiter.api.Assertions.assertAll;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static pontoon.Bytes.numbered;
import static pontoon.Bytes.of;
import static pontoon.TransactionTest.BACK_OFF_MS;
import static pontoon.TransactionTest.backOff;
import static pontoon.TransactionTest.expectAll;
import static pontoon.TransactionTest.key;
import static pontoon.TransactionTest.now;
import static pontoon.TransactionTest.secondaries;
import static pontoon.TransactionTest.write;

import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.tikv.common.TiConfiguration;
import org.tikv.common.TiSession;
import org.tikv.kvproto.Kvrpcpb.KvPair;
import org.tikv.raw.RawKVClient;
import org.tikv.shade.com.google.protobuf.ByteString;
import org.tikv.txn.KVClient;
import org.tikv.txn.TwoPhaseCommitter;

/**
 * Users with a role on a prefix, in the cluster of interop/logins/cluster.sh, which lists them. The
 * class's name keeps it out of Maven's usual run.
 */
class Logins {
  private static final int KEYS = 40;
  private static final ByteString FOREIGN = of("other");

  /** Leaves room for a busy machine. */
  private static final long REFUSED_WITHIN_MS = 2_000;

  private static TiSession open(String certificate, boolean raw) {
    String nodes = System.getenv("PONTOON_LOGINS");
    String folder = System.getenv("PONTOON_TLS") + "/";
    TiConfiguration configuration =
        raw ? TiConfiguration.createRawDefault(nodes) : TiConfiguration.createDefault(nodes);
    configuration.setTlsEnable(true);
    configuration.setTrustCertCollectionFile(folder + "ca.pem");
    configuration.setKeyCertChainFile(folder + certificate + ".pem");
    configuration.setKeyFile(folder + certificate + ".key");
    return TiSession.create(configuration);
  }

  /** The check that a call ends at once, with the user's name among the causes. */
  private static Executable refused(String what, Executable call) {
    return () -> {
      long began = System.nanoTime();
      Throwable error = assertThrows(Exception.class, call, what);
      long took = (System.nanoTime() - began) / 1_000_000;
      String said = what + ", after " + took + " ms";
      for (; error != null; error = error.getCause()) {
        said += ": " + error;
      }
      System.out.println(said);
      assertTrue(said.contains("shop") && took < REFUSED_WITHIN_MS, said);
    };
  }

  /** The client sorts the list that it is given. */
  private static List<ByteString> mixed() {
    return new ArrayList<>(List.of(numbered(0), FOREIGN));
  }

  @Test
  void rawCallsEndAtThePrefix() throws Exception {
    try (TiSession session = open("client", true);
        RawKVClient client = session.createRawClient()) {
      for (int number = 0; number < KEYS; number++) {
        client.put(numbered(number), of("raw"));
      }
      assertEquals(of("raw"), client.get(numbered(7)).get());
      assertEquals(2, client.batchGet(new ArrayList<>(List.of(numbered(1), numbered(2)))).size());
      assertEquals(KEYS, client.scan(numbered(0), numbered(KEYS), 100).size());
      assertEquals(KEYS, client.scan(numbered(0), 100).size());
      assertEquals(KEYS, client.scanPrefix(of("key-")).size());
      assertAll(
          refused("put", () -> client.put(FOREIGN, FOREIGN)),
          refused("get", () -> client.get(FOREIGN)),
          refused("batch get", () -> client.batchGet(mixed())),
          refused("scan", () -> client.scan(FOREIGN, of("p"), 100)));
    }
  }

  @Test
  void transactionsEndAtThePrefix() throws Exception {
    try (TiSession session = open("client", false);
        KVClient client = session.createKVClient();
        TwoPhaseCommitter committer = new TwoPhaseCommitter(session, now(session))) {
      write(session, KEYS, "old");
      expectAll(session, client, KEYS, "old");
      assertEquals(of("old"), client.get(numbered(7), now(session)));
      byte[] foreign = FOREIGN.toByteArray();
      assertAll(
          refused("get", () -> client.get(FOREIGN, now(session))),
          refused("batch get", () -> client.batchGet(backOff(), mixed(), now(session))),
          refused("scan", () -> client.scan(FOREIGN, of("p"), now(session))),
          refused("prewrite", () -> committer.prewritePrimaryKey(backOff(), foreign, foreign)),
          refused("commit", () -> committer.commitPrimaryKey(backOff(), foreign, now(session))));
    }
  }

  @ParameterizedTest
  @CsvSource({"client,old", "client,new", "reader,old", "reader,new"})
  void usersEndTheLocksOfADeadWriter(String certificate, String answer) throws Exception {
    try (TiSession writer = open("client", false);
        TiSession reader = open(certificate, false);
        KVClient client = reader.createKVClient();
        KVClient own = writer.createKVClient()) {
      write(writer, KEYS, "old");
      try (TwoPhaseCommitter gone = new TwoPhaseCommitter(writer, now(writer), 1)) {
        gone.prewritePrimaryKey(backOff(), key(0), "new".getBytes());
        gone.prewriteSecondaryKeys(key(0), secondaries(KEYS, "new").iterator(), BACK_OFF_MS);
        if (answer.equals("new")) {
          gone.commitPrimaryKey(backOff(), key(0), now(writer));
        }
      }
      assertEquals(of(answer), client.get(numbered(35), now(reader)));
      List<KvPair> found = client.scan(numbered(30), numbered(KEYS), now(reader));
      assertEquals(10, found.size());
      found.forEach(pair -> assertEquals(of(answer), pair.getValue()));
      expectAll(writer, own, KEYS, answer);
    }
  }
}
