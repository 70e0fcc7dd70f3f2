// SPDX-License-Identifier: Apache-2.0
//
//     Bridge outbound|inbound AMQP-URL QUEUE HTTP-PORT CONCURRENCY
//
// RabbitMQ dead-letters a rejected message to a delay queue, and from there back to QUEUE.
import io.vertx.core.Vertx;
import io.vertx.core.VertxOptions;
import java.net.URI;
import java.util.concurrent.Executors;
import org.apache.camel.CamelContext;
import org.apache.camel.Exchange;
import org.apache.camel.ExchangePattern;
import org.apache.camel.builder.RouteBuilder;
import org.apache.camel.component.http.HttpComponent;
import org.apache.camel.component.platform.http.vertx.VertxPlatformHttpServer;
import org.apache.camel.component.platform.http.vertx.VertxPlatformHttpServerConfiguration;
import org.apache.camel.component.springrabbit.SpringRabbitMQComponent;
import org.apache.camel.impl.DefaultCamelContext;
import org.springframework.amqp.rabbit.connection.CachingConnectionFactory;

public class Bridge {
    static void addOutbound(CamelContext camel, String queue, int port, int concurrency) throws Exception {
        var http = camel.getComponent("http", HttpComponent.class);
        http.setConnectionsPerRoute(concurrency);
        http.setAutomaticRetriesDisabled(true); // HttpClient would block a consumer for a whole Retry-After
        RouteBuilder.addRoutes(camel, routes -> routes
            .from("spring-rabbitmq:default?autoDeclare=false&disableReplyTo=true&maximumRetryAttempts=0&prefetchCount=2"
                  + "&queues=" + queue + "&concurrentConsumers=" + concurrency)
            .to("http://127.0.0.1:" + port + "/events?httpMethod=POST&copyHeaders=false&skipResponseHeaders=true"));
    }

    static void addInbound(CamelContext camel, String queue, int port, int concurrency) throws Exception {
        camel.getRegistry().bind("vertx", Vertx.vertx(new VertxOptions().setWorkerPoolSize(concurrency)));
        var server = new VertxPlatformHttpServerConfiguration();
        server.setBindHost("127.0.0.1");
        server.setBindPort(port);
        camel.addService(new VertxPlatformHttpServer(server));
        RouteBuilder.addRoutes(camel, routes -> routes
            .from("platform-http:/events?httpMethodRestrict=POST")
            .convertBodyTo(byte[].class)
            .removeHeaders("*", "Content-Type")
            .to(ExchangePattern.InOnly, "spring-rabbitmq:default?confirm=enabled&confirmTimeout=10000&routingKey=" + queue)
            .setBody(routes.constant(""))
            .setHeader(Exchange.HTTP_RESPONSE_CODE, routes.constant(202)));
    }

    public static void main(String[] arguments) throws Exception {
        String queue = arguments[2];
        int port = Integer.parseInt(arguments[3]), concurrency = Integer.parseInt(arguments[4]);
        var broker = new CachingConnectionFactory(new URI(arguments[1]));
        broker.setChannelCacheSize(2 * concurrency);
        broker.setExecutor(Executors.newFixedThreadPool(concurrency)); // the default pool would limit the consumers
        var camel = new DefaultCamelContext();
        camel.disableJMX();
        camel.setStreamCaching(false);
        camel.getComponent("spring-rabbitmq", SpringRabbitMQComponent.class).setConnectionFactory(broker);
        if (arguments[0].equals("inbound")) {
            broker.setPublisherConfirmType(CachingConnectionFactory.ConfirmType.CORRELATED); // with SIMPLE, each message opens a channel
            addInbound(camel, queue, port, concurrency);
        } else {
            addOutbound(camel, queue, port, concurrency);
        }
        camel.start();
        System.err.println("READY");
        Thread.currentThread().join();
    }
}
