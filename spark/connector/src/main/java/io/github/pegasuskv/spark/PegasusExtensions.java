package io.github.pegasuskv.spark;

import io.github.pegasuskv.spark.read.QueryOptionsRule;
import java.lang.reflect.Method;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.SparkSessionExtensions;
import org.apache.spark.sql.SparkSessionExtensionsProvider;
import scala.Function1;
import scala.runtime.AbstractFunction1;
import scala.runtime.BoxedUnit;

/** Installs {@link QueryOptionsRule}. Spark finds this class as a service when it creates a session. */
public final class PegasusExtensions extends AbstractFunction1<SparkSessionExtensions, BoxedUnit>
        implements SparkSessionExtensionsProvider {
    @Override
    public BoxedUnit apply(SparkSessionExtensions extensions) {
        try {
            Method inject = SparkSessionExtensions.class.getMethod("injectHintResolutionRule", Function1.class);
            Function1<SparkSession, Object> rule = QueryOptionsRule::new; // not earlier: the class needs Scala 2.13
            inject.invoke(extensions, rule);
        } catch (NoSuchMethodException e) {
            return BoxedUnit.UNIT; // Spark 3.5 has neither this hook nor WITH
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException("install the Pegasus rule for query options", e);
        }
        return BoxedUnit.UNIT;
    }
}
