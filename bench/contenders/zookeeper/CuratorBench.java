// Runs the tasks of tasks.mjs with Apache Curator. Started by java.mjs. Each input line contains a task name and `name=value`
// pairs, separated by tabs. Each reply is one line of JSON.
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Scanner;
import java.util.StringJoiner;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

public final class CuratorBench {
    private interface Lock {
        void acquire() throws Exception;

        void release() throws Exception;
    }

    private record Section(double entered, double left, double waited) {
        @Override
        public String toString() {
            return String.format("{\"entered\":%f,\"left\":%f,\"waited\":%f}", entered, left, waited);
        }
    }

    private final CuratorFramework client;
    private final boolean isBare;
    private final ExecutorService threads = Executors.newCachedThreadPool();

    /** @param args - `curator` or `bare`, the server's address, and the session timeout in ms */
    public static void main(String[] args) throws Exception {
        Locale.setDefault(Locale.ROOT);
        CuratorBench bench = new CuratorBench(args[0].equals("bare"), args[1], Integer.parseInt(args[2]));
        System.out.println("{\"result\":\"ready\"}");
        Scanner input = new Scanner(System.in);
        while (input.hasNextLine()) {
            String[] words = input.nextLine().split("\t");
            Map<String, String> params = new HashMap<>();
            for (int i = 1; i < words.length; i++) {
                String[] param = words[i].split("=", 2);
                params.put(param[0], param[1]);
            }
            String result = switch (words[0]) {
                case "cycle" -> bench.cycle(params);
                case "burstOfKeys" -> bench.burstOfKeys(params);
                default -> bench.contend(params);
            };
            System.out.println("{\"result\":" + result + "}");
        }
        System.exit(0);
    }

    private CuratorBench(boolean isBare, String address, int sessionTimeout) throws Exception {
        this.isBare = isBare;
        client = CuratorFrameworkFactory.builder()
                .connectString(address)
                .sessionTimeoutMs(sessionTimeout)
                .connectionTimeoutMs(sessionTimeout)
                .retryPolicy(new ExponentialBackoffRetry(1_000, 3))
                .build();
        client.start();
        client.blockUntilConnected();
    }

    /** Acquires and releases new keys, with one thread for each key prefix. */
    private String cycle(Map<String, String> params) throws Exception {
        double until = Double.parseDouble(params.get("until"));
        double started = now();
        List<Callable<Integer>> loops = new ArrayList<>();
        for (String key : params.get("keys").split(",")) {
            loops.add(() -> {
                int cycles = 0;
                for (; now() < until; cycles++) {
                    Lock lock = lockOn(key + ":" + UUID.randomUUID());
                    lock.acquire();
                    lock.release();
                }
                return cycles;
            });
        }
        int cycles = 0;
        for (Future<Integer> loop : threads.invokeAll(loops)) cycles += loop.get();
        return String.format("{\"cycles\":%d,\"rate\":%f}", cycles, cycles / (now() - started) * 1e3);
    }

    /** Locks new keys at once, with one thread for each key, while another lock is held. A lost session counts as one lost lock. */
    private String burstOfKeys(Map<String, String> params) throws Exception {
        String prefix = "bench:burst:" + UUID.randomUUID();
        List<Callable<Void>> calls = new ArrayList<>();
        for (int i = 0; i < Integer.parseInt(params.get("calls")); i++) {
            String key = prefix + ":" + i;
            calls.add(() -> {
                Lock lock = lockOn(key);
                lock.acquire();
                lock.release();
                return null;
            });
        }

        Lock other = lockOn(prefix);
        other.acquire();
        long session = sessionId();
        double memoryBefore = memory("VmRSS");

        double started = now();
        List<Future<Void>> outcomes = threads.invokeAll(calls);
        double ms = now() - started;

        int failed = 0;
        for (Future<Void> outcome : outcomes) {
            try {
                outcome.get();
            } catch (ExecutionException error) {
                failed++;
            }
        }
        int lost = sessionId() == session ? 0 : 1;
        other.release();
        return String.format("{\"ms\":%f,\"failed\":%d,\"lost\":%d,\"memory\":%f,\"memoryBefore\":%f}",
                ms, failed, lost, memory("VmHWM"), memoryBefore);
    }

    private long sessionId() throws Exception {
        return client.getZookeeperClient().getZooKeeper().getSessionId();
    }

    /** Returns a figure of Linux about this process, in MB: `VmRSS` is the resident set, and `VmHWM` is its peak. */
    private static double memory(String name) throws Exception {
        for (String line : Files.readAllLines(Path.of("/proc/self/status"))) {
            if (line.startsWith(name + ":")) return Double.parseDouble(line.replaceAll("\\D", "")) / 1024;
        }
        throw new IllegalStateException("Found no " + name + " in /proc/self/status");
    }

    /** Lets the waiters compete for one lock, with one thread for each waiter. */
    private String contend(Map<String, String> params) throws Exception {
        String key = params.get("key");
        int waiters = Integer.parseInt(params.get("waiters"));
        long sectionMs = Long.parseLong(params.get("sectionMs"));
        double until = Double.parseDouble(params.get("until"));
        double giveUpAt = Double.parseDouble(params.get("giveUpAt"));

        ConcurrentLinkedQueue<Section> sections = new ConcurrentLinkedQueue<>();
        ConcurrentLinkedQueue<String> failures = new ConcurrentLinkedQueue<>();
        Map<Integer, Double> waiting = new ConcurrentHashMap<>();
        Map<Integer, Boolean> served = new ConcurrentHashMap<>();
        CountDownLatch over = new CountDownLatch(waiters);
        double started = now();
        for (int i = 0; i < waiters; i++) {
            int waiter = i;
            Lock lock = lockOn(key);
            threads.execute(() -> {
                try {
                    do {
                        double asked = now();
                        waiting.put(waiter, asked);
                        lock.acquire();
                        double entered = now();
                        waiting.remove(waiter);
                        if (entered < until) served.put(waiter, true);
                        if (sectionMs > 0) Thread.sleep(sectionMs);
                        sections.add(new Section(entered, now(), entered - asked));
                        lock.release();
                    } while (now() < until);
                } catch (Exception error) {
                    Double asked = waiting.remove(waiter);
                    String said = error.toString().replaceAll("[\\p{Cntrl}\"\\\\]", " ");
                    failures.add(String.format("{\"error\":\"%s\",\"waited\":%f}", said, asked == null ? 0 : now() - asked));
                } finally {
                    over.countDown();
                }
            });
        }
        over.await((long) Math.max(0, giveUpAt - now()), TimeUnit.MILLISECONDS);
        List<Double> unserved = new ArrayList<>();
        for (double asked : waiting.values()) unserved.add(now() - asked);
        return String.format("{\"started\":%f,\"sections\":%s,\"unserved\":%s,\"failures\":%s,\"starved\":%d}",
                started, json(sections), json(unserved), json(failures), waiters - served.size());
    }

    private static String json(Iterable<?> values) {
        StringJoiner joined = new StringJoiner(",", "[", "]");
        for (Object value : values) joined.add(value.toString());
        return joined.toString();
    }

    /** Creates a lock for one thread. Sharing a Curator mutex between threads is slower, because every event wakes all of them. */
    private Lock lockOn(String key) {
        return isBare ? bare("/bare-java:" + key) : mutex("/curator/" + key);
    }

    private Lock mutex(String path) {
        InterProcessMutex mutex = new InterProcessMutex(client, path);
        return new Lock() {
            @Override
            public void acquire() throws Exception {
                mutex.acquire();
            }

            @Override
            public void release() throws Exception {
                mutex.release();
            }
        };
    }

    /** Creates and deletes one node with the plain ZooKeeper client, as bare.mjs does. */
    private Lock bare(String path) {
        return new Lock() {
            @Override
            public void acquire() throws Exception {
                zooKeeper().create(path, new byte[0], ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.EPHEMERAL);
            }

            @Override
            public void release() throws Exception {
                zooKeeper().delete(path, -1);
            }

            private ZooKeeper zooKeeper() throws Exception {
                return client.getZookeeperClient().getZooKeeper();
            }
        };
    }

    /** Returns the time in ms on the same clock as clock.mjs: on Linux, both use CLOCK_MONOTONIC. */
    private static double now() {
        return System.nanoTime() / 1e6;
    }
}
