import java.security.Principal;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** One page behind the defaults of Spring Security, with those of Spring Session. */
@EnableAutoConfiguration
@RestController
public class SessionApplication {
  @GetMapping("/private")
  String page(Principal user) {
    return "hello " + user.getName();
  }

  public static void main(String[] args) {
    SpringApplication.run(SessionApplication.class, args);
  }
}
