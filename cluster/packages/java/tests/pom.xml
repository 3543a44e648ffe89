<?xml version="1.0" encoding="UTF-8"?>
<!--
  Tests the installed jar, with current versions of JUnit and the SDK, or with old ones in the profile "old".
  `make examples` runs both.
-->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.github.meridian-kms</groupId>
  <artifactId>meridian-kms-tests</artifactId>
  <version>0</version>

  <properties>
    <maven.compiler.release>17</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <junit.version>6.1.3</junit.version>
    <sdk.version>2.59.7</sdk.version>
    <!-- setSystemProperties refuses to work if the SDK for Java 1 is on the class path. -->
    <hidden.jar>com.amazonaws:*</hidden.jar>
    <excluded.tests>Old*Test</excluded.tests>
  </properties>

  <profiles>
    <profile>
      <id>current</id>
    </profile>
    <profile>
      <id>old</id>
      <properties>
        <junit.version>5.10.2</junit.version>
        <sdk.version>2.28.0</sdk.version> <!-- the last one that ignores aws.endpointUrl -->
        <hidden.jar>none:none</hidden.jar>
        <excluded.tests>SystemPropertiesTest, ControlsTest, HandleTest, JsonTest, KotlinTest, ProcessTest, ServerTest</excluded.tests>
      </properties>
    </profile>
  </profiles>

  <dependencyManagement>
    <dependencies>
      <dependency>
        <groupId>org.junit</groupId>
        <artifactId>junit-bom</artifactId>
        <version>${junit.version}</version>
        <type>pom</type>
        <scope>import</scope>
      </dependency>
    </dependencies>
  </dependencyManagement>

  <dependencies>
    <dependency>
      <groupId>io.github.meridian-kms</groupId>
      <artifactId>meridian-kms</artifactId>
      <version>1.13.0</version>
    </dependency>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter</artifactId>
    </dependency>
    <dependency>
      <groupId>org.junit.platform</groupId>
      <artifactId>junit-platform-launcher</artifactId>
    </dependency>
    <dependency>
      <groupId>software.amazon.awssdk</groupId>
      <artifactId>kms</artifactId>
      <version>${sdk.version}</version>
    </dependency>
    <dependency>
      <groupId>com.amazonaws</groupId>
      <artifactId>aws-java-sdk-kms</artifactId>
      <version>1.12.797</version>
    </dependency>
  </dependencies>

  <build>
    <plugins>
      <plugin><artifactId>maven-resources-plugin</artifactId><version>3.3.1</version></plugin>
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <version>3.14.1</version>
        <configuration>
          <compilerArgument>-Xlint:all</compilerArgument>
        </configuration>
      </plugin>
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <version>3.5.4</version>
        <configuration>
          <classpathDependencyExcludes>${hidden.jar}</classpathDependencyExcludes>
          <environmentVariables> <!-- the properties must take precedence over these -->
            <AWS_ENDPOINT_URL_KMS>http://127.0.0.1:1</AWS_ENDPOINT_URL_KMS>
            <AWS_ACCESS_KEY_ID>AKIAEXAMPLE</AWS_ACCESS_KEY_ID>
            <AWS_SECRET_ACCESS_KEY>example</AWS_SECRET_ACCESS_KEY>
            <AWS_SESSION_TOKEN>example</AWS_SESSION_TOKEN>
          </environmentVariables>
          <systemPropertyVariables>
            <aws.java.v1.disableDeprecationAnnouncement>true</aws.java.v1.disableDeprecationAnnouncement>
          </systemPropertyVariables>
          <excludes>
            <exclude>${excluded.tests}</exclude>
            <exclude>**/*$*</exclude> <!-- samples that ExtensionTest runs itself -->
          </excludes>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
