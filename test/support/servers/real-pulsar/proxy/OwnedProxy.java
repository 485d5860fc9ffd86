// Pulsar Proxy, which ends when its owner closes standard input.

import org.apache.pulsar.proxy.server.ProxyServiceStarter;

public final class OwnedProxy {
    public static void main(String[] args) {
        try {
            new ProxyServiceStarter(args).start();
            System.out.println("proxy service is ready");
            while (System.in.read() != -1) continue;
        } catch (Throwable error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(1);
    }
}
