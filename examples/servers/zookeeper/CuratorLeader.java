import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.retry.ExponentialBackoffRetry;

/** Runs a job while Curator's LeaderLatch has the leadership. */
public final class CuratorLeader implements LeaderLatchListener {
    private static final int SESSION_TIMEOUT_MS = 10_000;
    /** Stands in for the job. is-leader.sh reads this file. */
    private static final Path JOB = Path.of(System.getenv("PLAYDEAD_WORK"), "leader.pid");

    @Override
    public void isLeader() {
        write(ProcessHandle.current().pid() + "\n");
    }

    @Override
    public void notLeader() {
        write("");
    }

    private static void write(String text) {
        try {
            Files.writeString(JOB, text);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    public static void main(String[] arguments) throws Exception {
        CuratorFramework client = CuratorFrameworkFactory.builder()
                .connectString("server:2181")
                .sessionTimeoutMs(SESSION_TIMEOUT_MS)
                .retryPolicy(new ExponentialBackoffRetry(1000, 3))
                .build();
        client.start();

        LeaderLatch latch = new LeaderLatch(client, "/job");
        latch.addListener(new CuratorLeader());
        latch.start();
        Thread.currentThread().join();
    }
}
