import java.util.Scanner;
import org.apache.spark.sql.SparkSession;

/** Runs each line FOLDER SQL of the input, writes its rows to the folder as Parquet, and prints "done". */
public class Spark {
  public static void main(String[] arguments) throws Exception {
    try (var spark = SparkSession.builder().getOrCreate()) {
      for (var input = new Scanner(System.in); input.hasNextLine(); ) {
        String[] line = input.nextLine().split(" ", 2);
        try {
          var rows = spark.sql(line[1]);
          if (line[1].startsWith("SELECT")) rows.write().parquet(line[0]);
          System.out.println("done");
        } catch (Exception failure) {
          System.out.println(failure.toString().replace('\n', ' '));
        }
      }
    }
  }
}
