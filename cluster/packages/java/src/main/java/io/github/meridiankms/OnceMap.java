package io.github.meridiankms;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;

/**
 * Creates one value per key. Unlike in ConcurrentHashMap.computeIfAbsent, a thread can be interrupted while it waits
 * for another to create the value, which here means starting a server.
 */
final class OnceMap<K, V> {
    private final Map<K, Lock> locks = new ConcurrentHashMap<>();
    private final Map<K, V> values = new ConcurrentHashMap<>();

    /** Returns the key's value. If {@code create} throws, the next caller tries again. */
    V get(K key, Supplier<V> create) {
        Lock lock = locks.computeIfAbsent(key, missing -> new ReentrantLock());
        try {
            lock.lockInterruptibly();
        } catch (InterruptedException e) {
            throw new MeridianException("stopped waiting for the server to start", e);
        }
        try {
            if (!values.containsKey(key)) {
                values.put(key, create.get());
            }
            return values.get(key);
        } finally {
            lock.unlock();
        }
    }
}
