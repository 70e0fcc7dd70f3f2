// SPDX-License-Identifier: Apache-2.0
import java.math.BigDecimal;
import java.net.URI;
import java.util.*;
import org.apache.hc.client5.http.classic.methods.HttpPost;
import org.apache.hc.client5.http.impl.classic.HttpClients;
import org.apache.hc.core5.http.ContentType;
import org.apache.hc.core5.http.io.entity.*;
import org.slf4j.LoggerFactory;
import org.springframework.amqp.AmqpException;
import org.springframework.amqp.core.*;
import org.springframework.amqp.rabbit.annotation.*;
import org.springframework.amqp.rabbit.config.SimpleRabbitListenerContainerFactory;
import org.springframework.amqp.rabbit.connection.*;
import org.springframework.amqp.rabbit.core.RabbitTemplate;
import org.springframework.amqp.rabbit.listener.api.RabbitListenerErrorHandler;
import org.springframework.amqp.support.converter.*;
import org.springframework.amqp.support.postprocessor.GZipPostProcessor;
import org.springframework.context.annotation.*;
import org.springframework.core.ParameterizedTypeReference;
import tools.jackson.databind.ObjectMapper;

/** Usage: Peer URL. A client with Spring AMQP and Apache HttpClient, as test_clients.py describes it. */
@EnableRabbit
public class Peer {
    public record Order(String item, long cents) {}

    public record Command(String verb, String target, Order order) {}

    static final ObjectMapper JSON = new ObjectMapper();
    static final ParameterizedTypeReference<Order> ORDER = new ParameterizedTypeReference<>() {};
    static CachingConnectionFactory broker;

    // The tests insert the guide's beans here.

    @Bean
    ConnectionFactory connections() {
        return broker;
    }

    /** An item such as "gzip ISO-8859-1 é" selects the compression and the character set of its message. */
    static MessageConverter converter() {
        return new JacksonJsonMessageConverter() {
            @Override
            protected Message createMessage(Object value, MessageProperties properties, java.lang.reflect.Type type) {
                String item = value instanceof Order order ? order.item() : "";
                var converter = new JacksonJsonMessageConverter();
                for (String charset : List.of("ISO-8859-1", "UTF-16")) {
                    if (item.contains(charset)) {
                        converter.setDefaultCharset(charset);
                    }
                }
                Message message = converter.toMessage(value, properties);
                return item.contains("gzip") ? new GZipPostProcessor().postProcessMessage(message) : message;
            }
        };
    }

    @Bean
    SimpleRabbitListenerContainerFactory rabbitListenerContainerFactory() {
        var factory = new SimpleRabbitListenerContainerFactory();
        factory.setConnectionFactory(broker);
        factory.setMessageConverter(converter());
        return factory;
    }

    @RabbitListener(queues = "prices", errorHandler = "replyWith500")
    public Order price(Order order) {
        if (order.cents() < 0) {
            throw new IllegalArgumentException("negative price");
        }
        return new Order(order.item(), 2 * order.cents());
    }

    static String describeHeaders(Message message) {
        var headers = new TreeMap<>(message.getMessageProperties().getHeaders());
        headers.keySet().removeIf(name -> name.startsWith("x-") || name.equals("traceparent"));
        return headers.toString();
    }

    static Object send(Command command) {
        var properties = new MessageProperties();
        properties.getHeaders().putAll(Map.of("shop", "acme", "byte", (byte) -1, "short", (short) -2, "long", 1L << 60, "float", 1.5f,
                "decimal", new BigDecimal("1.50"), "time", new Date(1_000_000_000_000L), "list", List.of(1, "a"), "table", Map.of("a", 1)));
        Message message = converter().toMessage(command.order(), properties);
        new RabbitTemplate(broker).send(command.target(), message);
        return Map.of("headers", describeHeaders(message));
    }

    static Object receive(Command command) {
        Message message = new RabbitTemplate(broker).receive(command.target(), -1);
        return Map.of("order", new JacksonJsonMessageConverter().fromMessage(message, ORDER), "headers", describeHeaders(message));
    }

    static Object call(RabbitTemplate template, Command command) {
        try {
            return Collections.singletonMap("order", template.convertSendAndReceiveAsType(command.target(), command.order(), ORDER));
        } catch (AmqpException error) {
            return Map.of("error", error.getMessage());
        }
    }

    static Object post(Command command) throws Exception {
        var request = new HttpPost(command.target());
        request.setEntity(new StringEntity(JSON.writeValueAsString(command.order()), ContentType.APPLICATION_JSON));
        try (var client = HttpClients.createDefault()) {
            return client.execute(request, response -> Map.of("status", response.getCode(), "body", EntityUtils.toString(response.getEntity())));
        } catch (java.io.IOException error) {
            return Map.of("error", error.toString());
        }
    }

    public static void main(String[] arguments) throws Exception {
        var reports = System.out;
        System.setOut(System.err); // for Spring's log
        broker = new CachingConnectionFactory(new URI(arguments[0]));
        try (var context = new AnnotationConfigApplicationContext(Peer.class)) {
            reports.println("{}");
            for (var input = new Scanner(System.in); input.hasNextLine();) {
                Command command = JSON.readValue(input.nextLine(), Command.class);
                reports.writeBytes(JSON.writeValueAsBytes(switch (command.verb()) {
                    case "send" -> send(command);
                    case "receive" -> receive(command);
                    case "call" -> call(context.getBean(RabbitTemplate.class), command);
                    case "post" -> post(command);
                    default -> throw new IllegalArgumentException(command.verb());
                }));
                reports.println();
            }
        }
    }
}
